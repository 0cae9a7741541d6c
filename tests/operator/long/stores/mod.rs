//! The long suite `stores`.

mod argo_cd;
