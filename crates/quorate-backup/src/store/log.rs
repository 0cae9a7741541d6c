//! Lists a change log, or only the part of it that the caller needs.

use futures::{TryStreamExt, stream::BoxStream};
use object_store::ObjectMeta;
use quorate_etcd::snapshot::HASH;

use super::{DISK, LISTING, Store, StoreError, path};
use crate::{
    format::layout::{DAMAGED, RecoveryTarget},
    log::{Mark, SegmentName, chain},
    timeline::{Point, Timeline},
};

/// How many objects [`Store::sample_log`] reads between two backups. They fit into one page of a listing.
const SAMPLE: usize = 900;
/// The suffixes that S3 reserves for the names of directory buckets and of their access points.
const DIRECTORY_BUCKETS: [&str; 2] = ["--x-s3", "--xa-s3"];

impl Store {
    /// Adds to a timeline the part of its change log from `after` to the revision `until`, or to the end.
    pub(crate) async fn load_log(
        &self,
        timeline: &mut Timeline,
        after: Option<Point>,
        until: Option<i64>,
    ) -> Result<(), StoreError> {
        let start = after.map_or(Mark::FIRST, |Point { revision, time }| Mark { revision, time });
        let dir = SegmentName::dir(&timeline.directory);
        let offset = start.key(&timeline.directory);

        let listed = async {
            let mut objects = self.listing(&dir, &offset);
            let mut covered = start.revision;
            while let Some(object) = objects.try_next().await? {
                let Some((first, last)) = add(timeline, &object) else {
                    continue;
                };
                if first <= covered + 1 {
                    covered = covered.max(last);
                }
                if self.is_ordered() && until.is_some_and(|until| covered >= until) {
                    break;
                }
            }

            if !self.is_ordered() && has_hole(timeline) {
                // The listing of a directory can miss a file that was written meanwhile, and still have a later one.
                let end = timeline.log.last_revision();
                timeline.log.segments.retain(|name| name.last <= start.revision);

                let mut objects = self.listing(&dir, &offset);
                while let Some(object) = objects.try_next().await? {
                    if SegmentName::from_key(object.location.as_ref())
                        .is_some_and(|name| Some(name.first) <= end)
                    {
                        add(timeline, &object);
                    }
                }
            }

            Ok(())
        };

        self.with_deadline(LISTING, &dir, listed).await
    }

    /// Adds to a timeline its change log, at the cost of about one request for each backup.
    ///
    /// The log after the newest backup is complete. Before that, the end of a long stretch between two backups is
    /// skipped and stands as one segment. A gap that the recorder has left still shows, because it ends at a backup.
    pub(crate) async fn sample_log(&self, timeline: &mut Timeline) -> Result<(), StoreError> {
        if !self.is_ordered() {
            return self.load_log(timeline, None, None).await;
        }

        let timeline_dir = timeline.directory.clone();
        let dir = SegmentName::dir(&timeline_dir);
        let backups: Vec<_> = timeline.usable().map(|(_, manifest)| manifest.revision).collect();

        let listed = async {
            let mut objects = self.listing(&dir, &Mark::FIRST.key(&timeline_dir));
            let mut count = 0;
            let mut next_backup = None;
            while let Some(object) = objects.try_next().await? {
                let Some((_, last)) = add(timeline, &object) else {
                    continue;
                };

                let following = backups.iter().copied().find(|revision| *revision > last);
                if following == next_backup {
                    count += 1;
                } else {
                    count = 0;
                    next_backup = following;
                }

                if count >= SAMPLE
                    && let Some(next) = next_backup
                    && last + 1 < next
                {
                    let time = timeline.log.segments.last().map(|name| name.time).unwrap_or_default();
                    let skipped = SegmentName {
                        timeline_dir: timeline_dir.clone(),
                        first: last + 1,
                        last: next - 1,
                        time,
                    };
                    objects = self.listing(&dir, &SegmentName::offset(&timeline_dir, skipped.last));
                    timeline.log.segments.push(skipped);
                }
            }
            Ok(())
        };

        self.with_deadline(LISTING, &dir, listed).await
    }

    /// Lists the keys at the start of a change log, at least up to the first segment that `is_needed`.
    pub(crate) async fn start_of_log(
        &self,
        timeline_dir: &str,
        is_needed: impl Fn(&SegmentName) -> bool,
    ) -> Result<Vec<String>, StoreError> {
        let dir = SegmentName::dir(timeline_dir);
        let listed = async {
            let mut objects = self.listing(&dir, &Mark::FIRST.key(timeline_dir));
            let mut keys = Vec::new();
            while let Some(object) = objects.try_next().await? {
                keys.push(object.location.to_string());
                if self.is_ordered()
                    && SegmentName::from_key(object.location.as_ref()).is_some_and(|name| is_needed(&name))
                {
                    break;
                }
            }
            Ok(keys)
        };

        self.with_deadline(LISTING, &dir, listed).await
    }

    /// Lists the segments with changes after a revision, each with its size in the store.
    pub(crate) async fn segment_sizes(
        &self,
        timeline_dir: &str,
        after: i64,
    ) -> Result<Vec<(SegmentName, u64)>, StoreError> {
        let dir = SegmentName::dir(timeline_dir);
        let offset = SegmentName::offset(timeline_dir, after);
        let sizes = self.listing(&dir, &offset).try_filter_map(async |object| {
            Ok(SegmentName::from_key(object.location.as_ref()).map(|name| (name, object.size)))
        });
        self.with_deadline(LISTING, &dir, sizes.try_collect()).await
    }

    /// Returns the URL of a timeline's directory, and the size of all objects in it.
    ///
    /// # Errors
    /// Returns an error if the directory cannot be listed.
    pub async fn footprint(&self, timeline: &Timeline) -> Result<(String, u64), StoreError> {
        let dir = &timeline.directory;
        let objects = self.inner.list(Some(&path(dir)));
        let bytes = objects.try_fold(0, async |bytes, object| Ok(bytes + object.size));
        Ok((self.url_for(dir), self.with_deadline(LISTING, dir, bytes).await?))
    }

    fn listing(&self, dir: &str, offset: &str) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
        self.inner.list_with_offset(Some(&path(dir)), &path(offset))
    }

    /// Object stores list in the order of the keys, but a directory or an S3 directory bucket is listed in any order.
    fn is_ordered(&self) -> bool {
        let bucket = self.base.trim_end_matches('/');
        self.base != DISK && !DIRECTORY_BUCKETS.iter().any(|suffix| bucket.ends_with(suffix))
    }
}

/// Adds an object of a change log to its timeline. Returns the first and the last revision if it is a segment.
fn add(timeline: &mut Timeline, object: &ObjectMeta) -> Option<(i64, i64)> {
    let key: &str = object.location.as_ref();
    timeline.damaged.extend(key.strip_suffix(DAMAGED).map(str::to_owned));
    timeline.log.marks.extend(Mark::from_key(key));

    let name = SegmentName::from_key(key)?;
    if object.size <= HASH as u64 {
        // An empty segment is lost, but its name still shows how far the cluster had come.
        timeline.log.marks.push(Mark { revision: name.last, time: name.time });
        return None;
    }

    let revisions = (name.first, name.last);
    timeline.log.segments.push(name);
    Some(revisions)
}

/// Returns whether the change log names a revision that it does not connect to the newest backup.
fn has_hole(timeline: &Timeline) -> bool {
    let Some((base, end)) = timeline.base_point(None).zip(timeline.log.last_revision()) else {
        return false;
    };

    let target = RecoveryTarget::Revision(end);
    chain(timeline.log.segments.clone(), base.revision, Some(target)).gap.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeline::fixtures::at;

    #[tokio::test]
    async fn the_listing_of_a_directory_bucket_does_not_stop_early() {
        // A directory stands in for the bucket, because it is also listed in any order.
        let dir = tempfile::tempdir().unwrap();
        let disk = Store::open(dir.path().to_str().unwrap(), &[]).unwrap();
        let life = format!("{}/_/demo/1", disk.prefix());
        for revision in [3, 1, 5, 2, 4] {
            let name = SegmentName {
                timeline_dir: life.clone(),
                first: revision,
                last: revision,
                time: at(revision),
            };
            disk.put(&name.key(), Vec::new()).await.unwrap();
        }
        for (bucket, expected) in [("a--usw2-az1--x-s3", 5), ("a--usw2-az1--xa-s3", 5), ("general", 1)] {
            let store = Store { base: format!("s3://{bucket}/"), ..disk.clone() };
            assert_eq!(store.start_of_log(&life, |_| true).await.unwrap().len(), expected, "{bucket}");
        }
    }
}
