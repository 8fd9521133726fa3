//! The subjects of all requests, as one process knows them.

use std::sync::{Arc, PoisonError, RwLock};

use crate::request::RequestKind;
use crate::subject::{Subject, SubjectHash, SubjectKey};
use crate::subjects::Subjects;

/// Clones share their sets.
#[derive(Debug, Clone, Default)]
pub struct Hidden(Arc<RwLock<Sets>>);

#[derive(Debug, Default)]
struct Sets {
    erased: Arc<Subjects>,
    refused: Arc<Subjects>,
    newest: i64,
}

impl Hidden {
    /// As [`Subjects::of`].
    pub fn of(erased: &[Subject]) -> Hidden {
        let erased = Arc::new(Subjects::of(erased));
        Hidden(Arc::new(RwLock::new(Sets { refused: Arc::clone(&erased), erased, newest: 0 })))
    }

    /// Readers hide the personal fields of these subjects.
    pub fn erased(&self) -> Arc<Subjects> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner).erased)
    }

    /// Those that are erased or have opted out. Their new clicks are stored without personal fields.
    pub fn refused(&self) -> Arc<Subjects> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner).refused)
    }

    /// The number of the newest request that was added; 0 before the first.
    pub fn newest(&self) -> i64 {
        self.0.read().unwrap_or_else(PoisonError::into_inner).newest
    }

    /// Adds a request. All have the same key, and a repeat changes nothing.
    pub fn add(&self, number: i64, kind: RequestKind, key: SubjectKey, hashes: &[SubjectHash]) {
        let extend = |subjects: &mut Arc<Subjects>| {
            let subjects = Arc::make_mut(subjects);
            subjects.key = key;
            subjects.extend(hashes.iter().copied());
        };
        let mut sets = self.0.write().unwrap_or_else(PoisonError::into_inner);
        extend(&mut sets.refused);
        if kind == RequestKind::Erasure {
            extend(&mut sets.erased);
        }
        sets.newest = sets.newest.max(number);
    }
}
