//! The processes that Kubernetes starts: the operator, and the guard and etcdctl in a member's Pod.

pub(crate) mod etcdctl;
pub(crate) mod guard;
pub(crate) mod operator;
