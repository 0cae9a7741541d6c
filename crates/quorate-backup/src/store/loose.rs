//! Finds snapshots outside the layout, which a user may mean by the URL of a store. An error never counts as absence,
//! because an optional restore would then start empty.

use object_store::{Error, ObjectStoreExt, list::PaginatedListOptions};

use super::{LISTING, Store, StoreError};

impl Store {
    /// Returns the size of the object that the store's URL itself names, if there is such an object.
    pub(crate) async fn object_size(&self) -> Result<Option<u64>, StoreError> {
        let key = self.prefix();
        if key.is_empty() {
            return Ok(None);
        }

        let head = self.optional(key, async {
            match self.inner.head(&self.prefix).await {
                Err(denial @ Error::PermissionDenied { .. }) => Ok(Err(denial)),
                result => result.map(Ok),
            }
        });
        match head.await? {
            // An empty object stands for a directory.
            Some(Ok(object)) => Ok((object.size > 0).then_some(object.size)),
            // A policy that grants `PREFIX/*` denies the key `PREFIX`, whether or not it exists.
            Some(Err(denial)) if self.lists_object().await? => Err(self.failed(
                "reading",
                key,
                format!("the object exists, but may not be read: {}", super::reason(&denial)),
            )),
            Some(Err(_)) | None => Ok(None),
        }
    }

    /// Returns whether a listing shows the object that the store's URL names. Credentials that may list only below that
    /// URL are those of a store, and not of an object.
    async fn lists_object(&self) -> Result<bool, StoreError> {
        let Some(bucket) = &self.bucket else {
            return Ok(true);
        };

        // A key precedes all others that start with it.
        let options = PaginatedListOptions { max_keys: Some(1), ..PaginatedListOptions::default() };
        match self
            .with_deadline(LISTING, self.prefix(), bucket.list_paginated(Some(self.prefix()), options))
            .await
        {
            Ok(page) => Ok(page
                .result
                .objects
                .iter()
                .any(|object| object.location == self.prefix && object.size > 0)),
            Err(error) if error.is_listing_denied() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the URL of an object directly below the store's URL that is named like a snapshot.
    pub(crate) async fn loose_snapshot(&self) -> Result<Option<String>, StoreError> {
        let listing = self.inner.list_with_delimiter(Some(&self.prefix));
        let objects = self.with_deadline(LISTING, self.prefix(), listing).await?.objects;

        let is_snapshot = |name: &str| name.split('.').skip(1).any(|extension| extension == "db");
        let found = objects
            .iter()
            .find(|object| object.location.filename().is_some_and(is_snapshot));
        Ok(found.map(|object| self.url_for(object.location.as_ref())))
    }
}
