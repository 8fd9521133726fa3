//! Fills batches up to a limit, for tasks and for merged files.

/// Keeps the order of the items. A batch ends before it would exceed `weight_max`, and before an item that may not
/// follow its last one. An item above the limit gets a batch of its own.
pub fn batches<T>(
    items: impl IntoIterator<Item = T>,
    weight_max: u64,
    weight: impl Fn(&T) -> u64,
    may_follow: impl Fn(&T, &T) -> bool,
) -> Vec<Vec<T>> {
    let (mut batches, mut filled) = (Vec::<Vec<T>>::new(), 0_u64);
    for item in items {
        filled = filled.saturating_add(weight(&item));
        match batches.last_mut() {
            Some(batch) if filled <= weight_max && may_follow(&batch[batch.len() - 1], &item) => batch.push(item),
            _ => {
                filled = weight(&item);
                batches.push(vec![item]);
            }
        }
    }
    batches
}
