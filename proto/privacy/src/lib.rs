//! The rules of personal data: who a subject is, and how clicks are matched against subjects that we may not store.

pub mod hidden;
pub mod matched;
pub mod names;
pub mod request;
pub mod subject;
pub mod subjects;

pub mod consent;
pub mod strip;

pub use hidden::Hidden;
pub use subject::{Subject, SubjectHash, SubjectKey};
pub use subjects::Subjects;
