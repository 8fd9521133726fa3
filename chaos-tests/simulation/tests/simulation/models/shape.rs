use std::collections::BTreeSet;

use clicktally_simulation::edition::{Edition, Story};
use clicktally_simulation::nodes::shape::Shape;
use clicktally_simulation::random::Seed;

#[test]
fn every_shape_is_drawn_and_a_seed_has_one() {
    let drawn = |edition| {
        let shape = |seed| Shape::draw(Story { seed: Seed(seed), edition });
        (0..200).map(|seed| shape(seed).to_string()).collect::<BTreeSet<String>>()
    };
    assert_eq!(drawn(Edition::TRANSACTIONS).len(), 4, "{:?}", drawn(Edition::TRANSACTIONS));
    assert_eq!(drawn(Edition::FOUR_GROUPS).len(), 6, "{:?}", drawn(Edition::FOUR_GROUPS));
    let has_learners = |shape: &String| shape.contains("voters: 3");
    assert_eq!(drawn(Edition::FOUR_GROUPS).iter().filter(|shape| has_learners(shape)).count(), 0);
    assert_eq!(drawn(Edition::OPERATOR).iter().filter(|shape| has_learners(shape)).count(), 3);
    assert_eq!(Shape::draw(Story::newest(3)), Shape::draw(Story::newest(3)));
}
