//! What a node answers, and how people read it.

use anyhow::{Context, anyhow, bail};
use reqwest::{Response, Url};
use serde_json::{Map, Value};

/// The address of what has this path on a node. An id in it may have any character.
pub(super) fn address(base: &Url, path: &[&str]) -> anyhow::Result<Url> {
    if let Some(id) = path.iter().find(|part| matches!(**part, "." | "..")) {
        bail!("a URL drops the id '{id}' from its path: use `clicktally report`, or send each dot as %2E with curl");
    }
    let mut url = base.clone();
    let parts = url.path_segments_mut();
    parts.map_err(|()| anyhow!("'{base}' cannot have a path"))?.pop_if_empty().extend(path);
    Ok(url)
}

/// Fails with what the node says is wrong.
pub(super) async fn ask(client: &reqwest::Client, url: Url) -> anyhow::Result<Map<String, Value>> {
    let text = accepted(client.get(url.clone()).send().await?).await?.text().await?;
    serde_json::from_str(&text).with_context(|| format!("{url} answers {text}"))
}

/// Reads every page of a list. Returns the last page, with the items of all.
pub(super) async fn all_pages(client: &reqwest::Client, url: Url) -> anyhow::Result<Map<String, Value>> {
    let (mut items, mut after) = (Vec::new(), String::new());
    loop {
        let mut url = url.clone();
        url.query_pairs_mut().append_pair("limit", "1000").append_pair("cursor", &after);
        let mut page = ask(client, url).await?;
        if let Some(Value::Array(more)) = page.get_mut("items") {
            items.append(more);
        }
        page.remove("next");
        let Some(Value::String(next)) = page.remove("next_cursor") else {
            page.insert("items".to_owned(), items.into());
            return Ok(page);
        };
        after = next;
    }
}

/// Leaves only these columns of each item, as people read them. A point names a field of a field.
pub(super) fn keep_columns(items: &mut Value, columns: &[&str]) {
    for item in items.as_array_mut().into_iter().flatten() {
        let field = |column: &str| column.split('.').fold(&*item, |value, name| &value[name]).clone();
        *item = columns.iter().map(|&column| (column, readable(field(column)))).collect();
    }
}

/// Turns a refusal into an error with the node's reason.
pub(super) async fn accepted(response: Response) -> anyhow::Result<Response> {
    let (url, status) = (response.url().clone(), response.status());
    if status.is_success() {
        return Ok(response);
    }
    let text = response.text().await?;
    let problem: Value = serde_json::from_str(&text).unwrap_or_default();
    bail!("{}", problem["detail"].as_str().map_or(format!("{url} answers {status}: {text}"), str::to_owned))
}

/// `None`: it is no money.
pub(super) fn micros(money: &Value) -> Option<i64> {
    let amount = &money["amount_micros"];
    amount.as_i64().or_else(|| amount.as_str()?.parse().ok())
}

/// Money as people write it.
pub(super) fn readable(value: Value) -> Value {
    if let Value::Array(items) = value {
        return items.into_iter().map(readable).collect();
    }
    if let Value::Object(fields) = &value
        && !fields.contains_key("amount_micros")
    {
        return fields.iter().map(|(name, value)| (name.clone(), readable(value.clone()))).collect();
    }
    let (Some(micros), Some(currency)) = (micros(&value), value["currency"].as_str()) else { return value };
    let (sign, micros) = (if micros < 0 { "-" } else { "" }, micros.unsigned_abs());
    let decimals = format!("{:06}", micros % 1_000_000);
    // At least two decimals, and no zeros behind them.
    let decimals = format!("{:0<2}", decimals.trim_end_matches('0'));
    Value::String(format!("{sign}{}.{decimals} {currency}", micros / 1_000_000))
}
