//! Asks several brokers the same question, so that one that is silent costs a moment and not a timeout.

use std::time::Duration;

use clicktally_proto::click_log::LogError;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

/// How long a broker may be the only one that is asked.
const HEAD_START: Duration = Duration::from_millis(250);

/// Asks the addresses in their order. The next one is asked when the previous one fails, or after its head start.
///
/// # Errors
/// The first error that only an operator can fix, or else the last one.
pub(super) async fn first_answer<A, Asked: Future<Output = Result<A, LogError>>>(
    addresses: Vec<String>,
    ask: impl Fn(String) -> Asked,
) -> Result<A, LogError> {
    let (mut addresses, mut asked) = (addresses.into_iter(), FuturesUnordered::new());
    let mut failure = LogError::Unavailable("no broker is configured".to_owned());
    loop {
        asked.extend(addresses.next().map(&ask));
        tokio::select! {
            answer = asked.next() => match answer {
                None => return Err(failure),
                Some(Err(error @ LogError::Unavailable(_))) => failure = error,
                Some(decided) => return decided,
            },
            () = tokio::time::sleep(HEAD_START), if addresses.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn ask(addresses: &[&str]) -> Result<String, LogError> {
        let addresses = addresses.iter().map(|address| (*address).to_owned()).collect();
        first_answer(addresses, |address| async move {
            match address.as_str() {
                "silent" => std::future::pending().await,
                "down" => Err(LogError::Unavailable(address)),
                "refuses" => Err(LogError::Fatal(address)),
                _ => Ok(address),
            }
        })
        .await
    }

    #[tokio::test]
    async fn brokers_that_are_silent_or_down_do_not_keep_the_others_from_answering() {
        assert_eq!(ask(&["silent", "down", "silent", "a", "b"]).await, Ok("a".to_owned()));
        assert_eq!(ask(&["down", "down"]).await, Err(LogError::Unavailable("down".to_owned())));
        assert_eq!(ask(&["silent", "refuses", "a"]).await, Err(LogError::Fatal("refuses".to_owned())));
    }
}
