//! This node as a member, in the order of its life. It opens its seams, makes itself known, and tells the other nodes
//! what it carries. In the groups it leads, it places the shards, the votes and the leadership, and puts planned terms
//! into force. It leaves in order.

pub mod member;

pub mod auto_join;
pub mod founding;
pub mod membership;
pub mod own_services;
pub mod presence;

pub mod leadership_keeper;
pub mod placement_actor;
pub mod terms_keeper;
pub mod voter_keeper;

pub mod departure;

mod metrics;
