//! The ground truth of a generated click.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// People on their own connections. Some click twice, compare offers, return, or use a VPN.
    Ordinary,
    /// A thousand users behind one address.
    SharedAddress,
    /// Apple's Private Relay: few agents and shared addresses, all inside the data-centre list.
    Relay,
    /// Thousands of people click one ad within ten minutes.
    ViralAd,
    /// Users who change network and country, sometimes within a minute.
    Travellers,
    /// A town's people click a local ad through a listed relay.
    ListedRelay,
    /// A carrier's gateways at the busiest time: hundreds of clicks a minute from one network.
    Carrier,
    /// A sender gives all its people the same user id, or leaves a macro in its place.
    SharedId,
    /// A program that names itself.
    Robot,
    /// Hundreds of clicks a minute from one subject.
    Flood,
    /// A dozen clicks or more in one second.
    Burst,
    /// Browsers on rented servers, a few clicks each.
    DataCentre,
    /// One user through proxies in several countries within a minute.
    ProxyHopping,
    /// A competitor empties one campaign.
    Drain,
    /// One click on one campaign every 10 to 40 minutes.
    SlowDrip,
    /// One user with a new network for each click, all day.
    Rotation,
    /// One network with a new user id for each click.
    FreshUsers,
    /// A script that clicks at a steady pace below every threshold.
    Metronome,
    /// Paid people, who click a little more than a shopper does.
    ClickFarm,
    /// Infected home devices that behave like their owners. Only some have a bad reputation.
    Botnet,
    /// A flood from one machine with a new cookie for each click. Some change their agent or their IPv6 address, too.
    NewCookies,
    /// A flood that refuses consent.
    NoConsent,
    /// A script with a new cookie for each click, below the limit of a minute.
    SteadyScript,
}

impl Kind {
    /// Each kind with its name, and about how many clicks it has in a day. A fifth of all clicks are fraudulent.
    pub const ALL: [(Kind, &str, usize); 23] = [
        (Kind::Ordinary, "ordinary", 22_000),
        (Kind::SharedAddress, "shared_address", 2_500),
        (Kind::Relay, "relay", 3_000),
        (Kind::ViralAd, "viral_ad", 5_000),
        (Kind::Travellers, "travellers", 1_500),
        (Kind::ListedRelay, "listed_relay", 1_500),
        (Kind::Carrier, "carrier", 3_000),
        (Kind::SharedId, "shared_id", 1_500),
        (Kind::Robot, "robot", 500),
        (Kind::Flood, "flood", 800),
        (Kind::Burst, "burst", 500),
        (Kind::DataCentre, "data_centre", 1_200),
        (Kind::ProxyHopping, "proxy_hopping", 800),
        (Kind::Drain, "drain", 1_000),
        (Kind::SlowDrip, "slow_drip", 800),
        (Kind::Rotation, "rotation", 600),
        (Kind::FreshUsers, "fresh_users", 600),
        (Kind::Metronome, "metronome", 500),
        (Kind::ClickFarm, "click_farm", 300),
        (Kind::Botnet, "botnet", 300),
        (Kind::NewCookies, "new_cookies", 600),
        (Kind::NoConsent, "no_consent", 200),
        (Kind::SteadyScript, "steady_script", 300),
    ];

    pub fn is_fraud(self) -> bool {
        self >= Kind::Robot
    }
}
