//! How the failure of a task reaches the coordinator.

use ballista_core::error::BallistaError;
use ballista_core::serde::protobuf::FailedTask;
use clicktally_ballista::TaskFailure;
use clicktally_proto::next_move::NextMove;
use datafusion::error::DataFusionError;

#[test]
fn a_failure_survives_the_text_of_ballista_and_is_retried() {
    for failure in [TaskFailure::OtherLists, TaskFailure::Other("a \"quoted\" name })".to_owned(), NextMove::Reject)] {
        let error = DataFusionError::IoError(std::io::Error::other(failure.clone()));
        let failed = FailedTask::from(BallistaError::from(error));
        assert_eq!((TaskFailure::in_text(&failed.error), failed.retryable), (failure, true));
    }
}
