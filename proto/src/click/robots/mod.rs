//! Which user agents declare a robot: the list that judges stored clicks, and the people whom it matches by mistake.

mod list;
mod people;

pub(super) use list::end_of_robot_sign;
pub use list::{ROBOT_LIST, declares_a_robot};
pub(super) use people::is_app_or_phone;
