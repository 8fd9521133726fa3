//! The codes that an invoice may have: countries, currencies, VAT ids and bank accounts.
//!
//! The lists are those of ISO as far as the official rules of EN 16931 accept them; a test holds each code against
//! these rules. They apply to new input and to new invoices. Stored data is read without them, because lists change.

use clicktally_proto::money::{Currency, Micros};

/// ISO 3166-1, and `1A`, which EN 16931 has for Kosovo.
const COUNTRIES: &str = "\
    1A AD AE AF AG AI AL AM AO AQ AR AS AT AU AW AX AZ BA BB BD BE BF BG BH BI BJ BL BM BN BO BQ BR BS BT BV BW BY \
    BZ CA CC CD CF CG CH CI CK CL CM CN CO CR CU CV CW CX CY CZ DE DJ DK DM DO DZ EC EE EG EH ER ES ET FI FJ FK FM \
    FO FR GA GB GD GE GF GG GH GI GL GM GN GP GQ GR GS GT GU GW GY HK HM HN HR HT HU ID IE IL IM IN IO IQ IR IS IT \
    JE JM JO JP KE KG KH KI KM KN KP KR KW KY KZ LA LB LC LI LK LR LS LT LU LV LY MA MC MD ME MF MG MH MK ML MM MN \
    MO MP MQ MR MS MT MU MV MW MX MY MZ NA NC NE NF NG NI NL NO NP NR NU NZ OM PA PE PF PG PH PK PL PM PN PR PS PT \
    PW PY QA RE RO RS RU RW SA SB SC SD SE SG SH SI SJ SK SL SM SN SO SR SS ST SV SX SY SZ TC TD TF TG TH TJ TK TL \
    TM TN TO TR TT TV TW TZ UA UG UM US UY UZ VA VC VE VG VI VN VU WF WS YE YT ZA ZM ZW";

/// ISO 4217, without the codes that have no minor unit, such as gold.
const CURRENCIES: &str = "\
    AED AFN ALL AMD AOA ARS AUD AWG AZN BAM BBD BDT BHD BIF BMD BND BOB BOV BRL BSD BTN BWP BYN BZD CAD CDF CHE CHF \
    CHW CLF CLP CNH CNY COP COU CRC CUP CVE CZK DJF DKK DOP DZD EGP ERN ETB EUR FJD FKP GBP GEL GHS GIP GMD GNF GTQ \
    GYD HKD HNL HTG HUF IDR ILS INR IQD IRR ISK JMD JOD JPY KES KGS KHR KMF KPW KRW KWD KYD KZT LAK LBP LKR LRD LSL \
    LYD MAD MDL MGA MKD MMK MNT MOP MRU MUR MVR MWK MXN MXV MYR MZN NAD NGN NIO NOK NPR NZD OMR PAB PEN PGK PHP PKR \
    PLN PYG QAR RON RSD RUB RWF SAR SBD SCR SDG SEK SGD SHP SLE SOS SRD SSP SVC SYP SZL THB TJS TMT TND TOP TRY TTD \
    TWD TZS UAH UGX USD USN UYI UYU UYW UZS VES VED VND VUV WST XAF XCD XCG XOF XPF YER ZAR ZMW ZWG";

/// The currencies whose minor unit is the whole unit.
const WITHOUT_DECIMALS: &str = "BIF CLP DJF GNF ISK JPY KMF KRW PYG RWF UGX UYI VND VUV XAF XOF XPF";

/// The members of the European Union, and the forms of their VAT ids. `#` is a digit, `@` a letter, `?` either.
const UNION: [(&str, &str); 27] = [
    ("AT", "ATU########"),
    ("BE", "BE##########"),
    ("BG", "BG######### BG##########"),
    ("CY", "CY########@"),
    ("CZ", "CZ######## CZ######### CZ##########"),
    ("DE", "DE#########"),
    ("DK", "DK########"),
    ("EE", "EE#########"),
    ("ES", "ES?#######?"),
    ("FI", "FI########"),
    ("FR", "FR??#########"),
    ("GR", "EL#########"),
    ("HR", "HR###########"),
    ("HU", "HU########"),
    ("IE", "IE#?#####@ IE#######@@"),
    ("IT", "IT###########"),
    ("LT", "LT######### LT############"),
    ("LU", "LU########"),
    ("LV", "LV###########"),
    ("MT", "MT########"),
    ("NL", "NL#########B##"),
    ("PL", "PL##########"),
    ("PT", "PT#########"),
    ("RO", "RO## RO### RO#### RO##### RO###### RO####### RO######## RO######### RO##########"),
    ("SE", "SE############"),
    ("SI", "SI########"),
    ("SK", "SK##########"),
];

/// The formats of VAT ids of countries outside the European Union, where the format is known.
const OTHER_VAT_IDS: [(&str, &str); 3] = [
    ("CH", "CHE######### CHE#########MWST CHE#########TVA CHE#########IVA"),
    ("GB", "GB######### GB############ GBGD### GBHA### XI######### XI############"),
    ("NO", "NO######### NO#########MVA"),
];

pub fn countries() -> impl Iterator<Item = &'static str> {
    COUNTRIES.split(' ')
}

pub fn currencies() -> impl Iterator<Item = &'static str> {
    CURRENCIES.split(' ')
}

/// # Errors
/// Completes "FIELD …" with the cause and the remedy.
pub fn check_country(code: &str) -> Result<(), String> {
    if countries().any(|country| country == code) {
        return Ok(());
    }
    let remedy = match code {
        "EL" => "Greece is GR",
        "UK" | "XI" => "the United Kingdom is GB",
        "XK" => "invoices write Kosovo as 1A",
        _ => "use its two capital letters, such as US",
    };
    Err(format!("'{}' is not a country of ISO 3166-1: {remedy}", code.escape_debug()))
}

/// The decimals of an invoice's amounts. A currency with thousandths has two, because EN 16931 allows no more.
///
/// # Errors
/// The cause and the remedy, if no invoice can be in this currency.
pub fn check_currency(currency: Currency) -> Result<u32, String> {
    if !currencies().any(|code| code == currency.as_str()) {
        return Err(format!("currency '{currency}' cannot be invoiced: use a current code of ISO 4217, such as USD"));
    }
    Ok(if WITHOUT_DECIMALS.split(' ').any(|code| code == currency.as_str()) { 0 } else { 2 })
}

/// The currency's number of decimals. A currency that can no longer be invoiced may still have open invoices; it gets
/// 2, the most that any invoice has.
pub fn decimals_of(currency: Currency) -> u32 {
    check_currency(currency).unwrap_or(2)
}

/// The smallest amount that an invoice in this currency can show.
pub fn unit_micros(currency: Currency) -> Micros {
    10_i64.pow(6 - decimals_of(currency))
}

/// The country whose VAT applies. Monaco has that of France, and the Isle of Man that of the United Kingdom.
pub fn vat_country(country: &str) -> &str {
    match country {
        "MC" => "FR",
        "IM" => "GB",
        _ => country,
    }
}

/// Whether the VAT of the European Union applies to services there.
pub fn is_in_union(country: &str) -> bool {
    UNION.iter().any(|(member, _)| *member == vat_country(country))
}

/// The VAT id of a party in this country, in capitals and without separators. `None` for a blank text. Only the form
/// is checked, not the registration.
///
/// # Errors
/// Completes "FIELD …" with the cause and the remedy.
pub fn vat_id(country: &str, text: &str) -> Result<Option<String>, String> {
    if text.trim().is_empty() {
        return Ok(None);
    }
    let (id, country) = (compact(text), vat_country(country));
    let has_one_of = |forms: &str| forms.split(' ').any(|form| has_form(&id, form));
    let (is_own, expected) = match UNION.iter().chain(&OTHER_VAT_IDS).find(|(known, _)| *known == country) {
        Some((_, forms)) => {
            (has_one_of(forms), format!("{} (# is a digit, @ a letter, ? either)", forms.replace(' ', " or ")))
        }
        None => {
            let is_number = |rest: &str| {
                rest.len() <= 20
                    && rest.bytes().all(|byte| byte.is_ascii_alphanumeric())
                    && rest.bytes().filter(u8::is_ascii_digit).count() >= 4
            };
            (id.strip_prefix(country).is_some_and(is_number), format!("{country} and then the number"))
        }
    };
    // A company outside the Union may be registered in a member state.
    if is_own || !is_in_union(country) && UNION.iter().any(|(_, forms)| has_one_of(forms)) {
        return Ok(Some(id));
    }
    Err(format!("'{}' is not a VAT id of {country}: write {expected}, or leave it out", text.escape_debug()))
}

/// The account in capitals and without separators, if its form and its check digits are right (ISO 13616).
pub fn iban(text: &str) -> Option<String> {
    let iban = compact(text);
    let (head, account) = iban.split_at_checked(4)?;
    let mut characters = account.chars().chain(head.chars());
    let remainder = characters.try_fold(0, |remainder, character| {
        let value = character.to_digit(36)?;
        Some((remainder * if value < 10 { 10 } else { 100 } + value) % 97)
    })?;
    (has_form(head, "@@##") && (11..=30).contains(&account.len()) && remainder == 1).then_some(iban)
}

/// The code of a bank in capitals and without separators, if its form is right (ISO 9362).
pub fn bic(text: &str) -> Option<String> {
    Some(compact(text)).filter(|bic| has_form(bic, "????@@??") || has_form(bic, "????@@?????"))
}

/// Whether an invoice can have this rate. EN 16931 (BR-CO-17) takes one below half a percent for no tax at all.
pub fn is_tax_rate(basis_points: u32) -> bool {
    matches!(basis_points, 0 | 50..=10_000)
}

fn compact(text: &str) -> String {
    text.replace(|character: char| character.is_whitespace() || ".-/".contains(character), "").to_ascii_uppercase()
}

fn has_form(text: &str, form: &str) -> bool {
    text.len() == form.len()
        && text.bytes().zip(form.bytes()).all(|(byte, wanted)| match wanted {
            b'#' => byte.is_ascii_digit(),
            b'@' => byte.is_ascii_uppercase(),
            b'?' => byte.is_ascii_alphanumeric(),
            _ => byte == wanted,
        })
}
