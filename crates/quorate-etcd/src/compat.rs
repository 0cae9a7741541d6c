//! The released names of methods that have been renamed.

use quorate_plan::Listed;

use crate::client::Result;
use crate::{History, MemberClient};

impl History {
    #[doc(hidden)]
    pub async fn ask(&mut self) -> Result<()> {
        self.request_progress().await
    }
}

impl MemberClient {
    #[doc(hidden)]
    pub async fn hearsay(&self) -> Result<Vec<Listed>> {
        self.unconfirmed_members().await
    }
}
