//! The target of a request, as servers log it.

/// The path and the query of a request's target. Proxies log an HTTP/2 target with its scheme and host.
pub(crate) fn path_and_query(target: &[u8]) -> (&[u8], &[u8]) {
    let (path, query) = memchr::memchr(b'?', target).map_or((target, &[][..]), |at| (&target[..at], &target[at + 1..]));
    match path.strip_prefix(b"https://").or_else(|| path.strip_prefix(b"http://")) {
        Some(rest) => (memchr::memchr(b'/', rest).map_or(&b"/"[..], |at| &rest[at..]), query),
        None => (path, query),
    }
}

/// A target without its query, if it begins with a scheme and a host.
pub(crate) fn absolute_path(target: &[u8]) -> Option<Vec<u8>> {
    let is_absolute = target.starts_with(b"http://") || target.starts_with(b"https://");
    is_absolute.then(|| target[..memchr::memchr(b'?', target).unwrap_or(target.len())].to_vec())
}
