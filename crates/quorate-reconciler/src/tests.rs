use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
};

use quorate_api::{EtcdClusterSpec, validate};
use quorate_etcd::{Call, Class, Credentials, Endpoint, Failure};
use quorate_plan::{
    Admission, ClusterId, MemberConfig, MemberName, PlatformKind, Side, transport::CaId, version::Minor,
};

use super::*;

/// A platform that has no members and ignores every operation. It counts its observations, hangs at [`HANGS`], and
/// records whether it may reuse its reads.
#[derive(Default)]
struct EmptyPlatform(AtomicUsize, AtomicBool);

const HANGS: usize = 1000;

#[derive(Debug, thiserror::Error)]
enum PlatformError {
    #[error("the member has changed")]
    Stale,
    #[error("the request is forbidden")]
    Forbidden,
}

macro_rules! does_nothing {
    ($($method:ident($($of:ty),*);)+) => {
        $(async fn $method(&self, $(_: $of),*) -> Result<(), PlatformError> {
            Ok(())
        })+
    };
}

impl Platform for EmptyPlatform {
    type Error = PlatformError;

    fn is_stale(error: &PlatformError) -> bool {
        matches!(error, PlatformError::Stale)
    }

    fn distribute_credentials(&self, _: &Arc<plan::auth::AuthStore>, _: &World) {}

    async fn record_configurations(&self, _: &plan::ConfigurationRecord) -> Result<(), PlatformError> {
        Ok(())
    }

    async fn prepare(&self, _: &plan::Member, _: &plan::Change) -> Result<(), plan::TrialError> {
        Ok(())
    }

    async fn reuse_reads(&self, is_allowed: bool) -> bool {
        self.1.store(is_allowed, Ordering::Relaxed);
        is_allowed
    }

    async fn ensure(&self) -> Result<Vec<plan::SpecProblem>, PlatformError> {
        Ok(Vec::new())
    }

    async fn observe(&self) -> Result<Observed, PlatformError> {
        if self.0.fetch_add(1, Ordering::Relaxed) == HANGS {
            return std::future::pending().await;
        }
        let desired = validate::check("demo", &EtcdClusterSpec::new(3)).unwrap();
        Ok(Observed::new(PlatformKind::Local, "demo".into(), "uid".into(), desired))
    }

    does_nothing! {
        record_starts(&[MemberName]);
        reserve(&MemberName, u64, &MemberConfig, Option<&Admission>);
        adopt(&MemberName, bool, &MemberConfig);
        admit(&MemberName, &Admission);
        start(&MemberName, bool);
        stop(&MemberName);
        recreate(&MemberName, &MemberConfig);
        snapshot(&MemberName, Minor);
        add_authority(Side);
        use_authority(Side, &CaId);
        drop_authority(Side, &CaId);
        drain(&MemberName, bool);
        discard(&MemberName);
        record_formed(ClusterId);
        record_join(&quorate_plan::join::Join);
        confirm(&Step);
        serve(&[MemberName], &[MemberName]);
        publish(&ClusterStatus);
    }

    async fn changed(&self) {
        std::future::pending::<()>().await;
    }
}

#[tokio::test]
async fn steps_are_not_decided_from_kubelet_readiness_or_earlier_reads() {
    let mut reconciler = Reconciler::new(EmptyPlatform::default(), Policy::default(), Arc::default(), None);
    let observations =
        |reconciler: &Reconciler<EmptyPlatform>| reconciler.platform().0.swap(0, Ordering::Relaxed);
    reconciler.settled = true;
    let pass = reconciler.pass().await.unwrap();
    assert!(!pass.outcomes.is_empty(), "{:?}", pass.decision);
    assert_eq!(observations(&reconciler), 2, "once with the kubelet's readiness, and once without");
    assert!(!reconciler.platform().1.load(Ordering::Relaxed), "earlier reads were reused");
    reconciler.pass().await.unwrap();
    assert_eq!(observations(&reconciler), 1, "the cluster is no longer settled");
}

#[tokio::test(start_paused = true)]
async fn a_delayed_status_is_published_when_it_is_due() {
    let policy = Policy::kubernetes();
    let mut reconciler = Reconciler::new(EmptyPlatform::default(), policy, Arc::default(), None);
    let first = reconciler.pass().await.unwrap().status;
    assert_eq!(reconciler.until_publishable(&first), None);
    let mut grown = first.clone();
    grown.db = "20.00 KiB".into();
    let elapsed = Duration::from_secs(44);
    tokio::time::advance(elapsed).await;
    reconciler.publish(grown.clone()).await.unwrap();
    assert_eq!(reconciler.published.as_ref(), Some(&first));
    let delay = reconciler.until_publishable(&grown).unwrap();
    assert_eq!(elapsed + delay, policy.size_update_interval);
    tokio::time::advance(delay).await;
    reconciler.publish(grown.clone()).await.unwrap();
    assert_eq!(reconciler.published.as_ref(), Some(&grown));
}

#[tokio::test(start_paused = true)]
async fn a_lost_leader_ends_the_wait_early() {
    let mut reconciler =
        Reconciler::new(EmptyPlatform::default(), Policy::kubernetes(), Arc::default(), None);
    let pass = reconciler.pass().await.unwrap();
    let name = MemberName("demo-x".into());
    reconciler.published = Some(ClusterStatus { leader: Some(name.0.clone()), ..pass.status });
    let minute = Duration::from_secs(60);
    let waited = async |reconciler: &Reconciler<EmptyPlatform>| {
        let start = Instant::now();
        reconciler.wait(minute).await;
        start.elapsed()
    };
    reconciler.settled = true;
    assert!(waited(&reconciler).await >= minute, "the leader is not polled without an open connection");
    // Nothing listens on this port.
    let url = "http://127.0.0.1:1".to_owned();
    let endpoint = Endpoint { client_url: url.clone(), peer_url: url, metrics_url: None };
    reconciler.clients.sync_endpoints(
        &BTreeMap::from([(name, endpoint)]),
        Credentials::default(),
        None,
        None,
    );
    assert!(waited(&reconciler).await < minute);
    reconciler.settled = false;
    assert!(waited(&reconciler).await >= minute, "the leader of an unsettled cluster is not polled");
}

#[tokio::test(start_paused = true)]
async fn a_new_decision_is_rate_limited_but_new_losses_are_not() {
    let policy = Policy::kubernetes();
    let mut reconciler = Reconciler::new(EmptyPlatform::default(), policy, Arc::default(), None);
    let Pass { mut status, decision, .. } = reconciler.pass().await.unwrap();
    assert_eq!(status.decision.take().unwrap().steps[0].step, decision.steps()[0].kind());
    assert_eq!(reconciler.until_publishable(&status), Some(policy.message_update_interval));
    status.losses = Some(Default::default());
    reconciler.publish(status.clone()).await.unwrap();
    assert_eq!(reconciler.published, Some(status));
    assert_eq!(
        reconciler
            .pass_failed(&plan::SpecProblem::not_applied("no response".into()), None)
            .losses,
        None
    );
}

#[tokio::test(start_paused = true)]
async fn the_metrics_expire_during_a_pass_that_hangs() {
    let metrics = Metrics::default().for_cluster("", "demo");
    let mut reconciler =
        Reconciler::new(EmptyPlatform::default(), Policy::default(), Arc::clone(&metrics), None);
    let is_observed = || metrics.render().unwrap().contains("quorate_cluster_has_leader{");
    reconciler.pass().await.unwrap();
    reconciler.platform().0.store(HANGS, Ordering::Relaxed);
    let mut pass = std::pin::pin!(reconciler.pass_with_expiry());
    for (wait, expected) in [(plan::status::MAX_AGE / 2, true), (plan::status::MAX_AGE, false)] {
        assert!(tokio::time::timeout(wait, &mut pass).await.is_err());
        assert_eq!(is_observed(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_step_that_only_needs_a_later_attempt_fails_after_the_limit() {
    let retry_after = |code: Option<i32>| {
        StepError::Etcd(Failure {
            call: Call::AddLearner,
            member: String::new(),
            class: Class::RetryAfter(Duration::ZERO),
            code: code.map(Into::into),
            message: String::new(),
            reason: "",
        })
    };
    let cases = [
        (retry_after(Some(14)), true),
        (retry_after(None), false),
        (StepError::Platform(Box::new(PlatformError::Stale)), true),
        (StepError::Platform(Box::new(PlatformError::Forbidden)), false),
    ];

    for (error, is_deferred) in cases {
        let mut reconciler =
            Reconciler::new(EmptyPlatform::default(), Policy::default(), Arc::default(), None);
        assert_eq!(
            reconciler.record_failure(&Step::AdvanceLog, &error).is_deferred,
            is_deferred,
            "{error:?}"
        );

        tokio::time::advance(deferral::LIMIT).await;
        assert!(!reconciler.record_failure(&Step::AdvanceLog, &error).is_deferred, "{error:?}");
    }
}
