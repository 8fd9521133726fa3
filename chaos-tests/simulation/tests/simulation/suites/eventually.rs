use clicktally_chaos::eventually::{HANG_MAX, eventually_by_progress};

#[tokio::test(start_paused = true)]
async fn a_wait_by_progress_goes_on_while_there_is_some_and_ends_when_there_is_none() {
    let began = tokio::time::Instant::now();
    let at_step = async |end: u128| {
        let step = began.elapsed().as_millis() / (HANG_MAX / 2).as_millis();
        if step >= end { Ok(step) } else { Err(format!("step {}", step.min(8))) }
    };
    let all = eventually_by_progress("all five steps are done", async || at_step(5).await).await;
    assert_eq!(all.unwrap(), 5, "five half deadlines, each with progress");
    let none = eventually_by_progress("it never ends", async || at_step(u128::MAX).await).await.unwrap_err();
    assert!(none.to_string().contains("step 8"), "{none}");
}
