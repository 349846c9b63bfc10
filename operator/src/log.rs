//! The log lines about an object. Each has a sentence, a reason, the object and the current trace ID.

use k8s_openapi::api::core::v1::ObjectReference;
use kube::ResourceExt as _;
use tim_crds::{TimBackup, TimCluster, TimRepartition};

/// The object that a log line or a span is about.
#[derive(Debug, Clone)]
pub(crate) struct Object {
    pub(crate) kind: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// The name of its TimCluster, if that is known.
    pub(crate) cluster: Option<String>,
}

impl Object {
    pub(crate) fn cluster(cluster: &TimCluster) -> Self {
        Self::new(cluster, cluster.name_any())
    }

    pub(crate) fn repartition(repartition: &TimRepartition) -> Self {
        Self::new(repartition, repartition.spec.cluster_ref.name.clone())
    }

    pub(crate) fn backup(backup: &TimBackup) -> Self {
        Self::new(backup, backup.spec.cluster_ref.name.clone())
    }

    fn new(object: &impl kube::Resource<DynamicType = ()>, cluster: String) -> Self {
        Self {
            cluster: Some(cluster),
            ..Self::referenced(&object.object_ref(&()))
        }
    }

    pub(crate) fn referenced(reference: &ObjectReference) -> Self {
        let kind = reference.kind.clone().unwrap_or_default();
        Self {
            namespace: reference.namespace.clone().unwrap_or_default(),
            name: reference.name.clone().unwrap_or_default(),
            cluster: reference.name.clone().filter(|_| kind == "TimCluster"),
            kind,
        }
    }
}

/// A macro, because the level of an event must be a constant.
macro_rules! write_line {
    ($level:ident, $object:expr, $reason:expr, $sentence:expr, $error_type:expr) => {
        tracing::$level!(
            code = code_of($sentence),
            error.type = $error_type,
            k8s.namespace.name = $object.namespace,
            k8s.object.kind = $object.kind,
            k8s.object.name = $object.name,
            tim.cluster.name = $object.cluster.as_deref(),
            tim.operator.reason = $reason,
            trace_id = tim_telemetry::current_trace().map(|trace| trace.trace_id_text()),
            "{}",
            $sentence
        )
    };
}

/// `reason` is one word in CamelCase, like that of an Event.
pub(crate) fn info(object: &Object, reason: &str, sentence: &str) {
    write_line!(info, object, reason, sentence, None::<&str>);
}

pub(crate) fn warn(object: &Object, reason: &str, sentence: &str, error_type: &str) {
    write_line!(warn, object, reason, sentence, error_type);
}

/// Returns the error code that `text` begins with.
pub(crate) fn code_of(text: &str) -> Option<&str> {
    text.split_whitespace()
        .next()
        .filter(|code| code.starts_with("TIM-"))
}

/// The conventional `error.type` of an error that has no name.
pub(crate) const OTHER_ERROR: &str = "_OTHER";

/// Returns the name of the cause whose code begins `text`.
pub(crate) fn error_type(text: &str) -> &'static str {
    let cause = code_of(text).and_then(tim_catalogue::find);
    cause.map_or(OTHER_ERROR, |cause| cause.name)
}
