//! What passes between the coordinator and a worker: a job with its inputs, and its receipt.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_archive_file::records::{Extent, Label};
use clicktally_proto::codec;
use ring::digest::{SHA256, digest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::ArchiveError;

/// Sorted records in an object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    pub object: Arc<str>,
    pub extent: Extent,
}

/// Records of one kind. Their pieces may overlap in their keys.
pub type Dataset = Vec<Piece>;

/// The name of a task, for another task that finishes it as a by-product.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TaskName(pub(super) String);

/// The end of a task's name. It is all that a task of the same day and place must be told of its by-product.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct TaskHash(pub(super) [u8; 16]);

impl TaskHash {
    pub(super) fn of(bytes: &[u8]) -> TaskHash {
        TaskHash(*digest(&SHA256, bytes).as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

/// A task as a worker gets it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Job {
    /// Its objects begin with it.
    pub name: String,
    pub stage: String,
    #[serde(with = "serde_bytes")]
    pub(super) task: Vec<u8>,
    pub(super) inputs: Vec<Dataset>,
    pub(super) lists: Option<String>,
    pub(super) memory_bytes_max: usize,
    /// An object that the coordinator has just written. Unlike the archive's id, no copy of the archive has it.
    pub(super) marker: Option<String>,
}

/// The object that a task writes last.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Receipt {
    /// The files of the archive that it has read.
    pub(super) files: Vec<String>,
    /// Each object with its pieces.
    pub(super) objects: Vec<(String, Vec<(Label, Extent)>)>,
    #[serde(with = "serde_bytes")]
    pub(super) output: Vec<u8>,
    pub(super) cpu_micros: u64,
    pub(super) bytes_read: u64,
    /// Its by-products are included.
    pub(super) bytes_written: u64,
    #[serde(skip)]
    pub(super) is_new: bool,
}

impl Receipt {
    /// Forgets the pieces of other labels, and frees their memory.
    pub(super) fn narrowed(mut self, is_wanted: &dyn Fn(Label) -> bool) -> Receipt {
        for (_, pieces) in &mut self.objects {
            pieces.retain(|(label, _)| is_wanted(*label));
            pieces.shrink_to_fit();
        }
        Receipt { files: Vec::new(), ..self }
    }

    pub(super) fn datasets(&self) -> BTreeMap<Label, Dataset> {
        let mut datasets: BTreeMap<Label, Dataset> = BTreeMap::new();
        for (object, pieces) in &self.objects {
            let object: Arc<str> = object.as_str().into();
            for &(label, extent) in pieces {
                datasets.entry(label).or_default().push(Piece { object: Arc::clone(&object), extent });
            }
        }
        datasets
    }
}

pub(super) fn encode(value: &impl Serialize) -> Result<Vec<u8>, ArchiveError> {
    codec::encode(value).map_err(ArchiveError::TaskCodec)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ArchiveError> {
    codec::decode(bytes).map_err(ArchiveError::TaskCodec)
}
