//! The requests that extra backups need.

use futures::TryStreamExt;

use super::{LISTING, Store, StoreError, path};
use crate::log::SegmentName;

impl Store {
    /// Lists the segments with changes after a revision, each with its size in the store.
    pub(crate) async fn segment_sizes(
        &self,
        timeline_dir: &str,
        after: i64,
    ) -> Result<Vec<(SegmentName, u64)>, StoreError> {
        let (dir, offset) = (SegmentName::dir(timeline_dir), SegmentName::offset(timeline_dir, after));
        let objects = self.inner.list_with_offset(Some(&path(&dir)), &path(&offset));
        let sizes = objects.try_filter_map(async |object| {
            Ok(SegmentName::of(object.location.as_ref()).map(|name| (name, object.size)))
        });
        self.bounded(LISTING, &dir, sizes.try_collect()).await
    }
}
