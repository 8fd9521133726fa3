//! Where the cells of two runs go in their sum. With this plan each column is merged in a short loop of its own.

use clicktally_proto::counts::window_cells::{Sparse, WindowCells};

pub(super) struct MergePlan {
    /// For each of the two runs, the number that each of its cells has in the sum.
    places: [Vec<u32>; 2],
    cells: usize,
}

impl MergePlan {
    pub(super) fn of(one: &WindowCells, other: &WindowCells) -> MergePlan {
        let (mut ours, mut theirs) = (vec![0; one.len()], vec![0; other.len()]);
        let (mut left, mut right, mut next) = (0, 0, 0);
        while left < one.len() && right < other.len() {
            // Which cell comes first is unpredictable, so there is no branch. The later one gets a new place next time.
            let (our_id, their_id) = (one.id(left), other.id(right));
            (ours[left], theirs[right]) = (next, next);
            left += usize::from(!their_id.is_before(our_id));
            right += usize::from(!our_id.is_before(their_id));
            next += 1;
        }
        for place in ours[left..].iter_mut().chain(&mut theirs[right..]) {
            *place = next;
            next += 1;
        }
        MergePlan { places: [ours, theirs], cells: next as usize }
    }

    /// Merges columns with a value for each cell. An empty column has only default values, and so has the sum of two.
    /// `add` gets the default as its first value where only the second run has the cell.
    pub(super) fn dense<T: Copy + Default>(&self, [one, other]: [&[T]; 2], add: impl Fn(T, T) -> T) -> Vec<T> {
        if one.is_empty() && other.is_empty() {
            return Vec::new();
        }
        let mut merged = vec![T::default(); self.cells];
        self.places[0].iter().zip(one).for_each(|(place, value)| merged[*place as usize] = *value);
        for (place, value) in self.places[1].iter().zip(other) {
            let held = &mut merged[*place as usize];
            *held = add(*held, *value);
        }
        merged
    }

    /// Merges columns in which few cells have a value.
    pub(super) fn sparse<T: Clone>(&self, sides: [&Sparse<T>; 2], add: impl Fn(&mut T, &T)) -> Sparse<T> {
        let placed =
            |side: usize| sides[side].iter().map(move |(number, value)| (self.places[side][*number as usize], value));
        let owned = |(place, value): (u32, &T)| (place, value.clone());
        let mut merged = Vec::with_capacity(sides[0].len() + sides[1].len());
        let mut other = placed(1).peekable();
        for (place, mut value) in placed(0).map(owned) {
            while let Some(before) = other.next_if(|(held, _)| *held < place) {
                merged.push(owned(before));
            }
            if let Some((_, more)) = other.next_if(|(held, _)| *held == place) {
                add(&mut value, more);
            }
            merged.push((place, value));
        }
        merged.extend(other.map(owned));
        merged
    }
}
