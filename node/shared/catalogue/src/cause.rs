//! The static description of an error code.

use std::fmt;

/// A catalogue entry: one cause of failure, with its code and explanation.
#[derive(Debug, PartialEq, Eq)]
pub struct Cause {
    /// The class letter and three digits, such as `TIM-S103`. A code is never reused.
    pub code: &'static str,
    /// The value of `error.type` in telemetry. It is snake_case and stable.
    pub name: &'static str,
    /// The reason of a Kubernetes condition or Event. It is CamelCase and stable.
    pub reason: &'static str,
    /// The failure, in one sentence.
    pub what: &'static str,
    /// The usual causes.
    pub why: &'static str,
    /// The impact: whether data is lost, and whether waiting helps.
    pub meaning: &'static str,
    /// One action, such as a command or an edit.
    pub remedy: &'static str,
    pub severity: Severity,
}

/// Declares one [`Cause`] static per entry, documented by its `what`, and `ALL`, which lists them in the
/// order written. Keep the entries sorted by code.
macro_rules! causes {
    ($(
        $constant:ident = $code:literal {
            name: $name:literal,
            reason: $reason:literal,
            what: $what:literal,
            why: $why:literal,
            meaning: $meaning:literal,
            remedy: $remedy:literal,
            severity: $severity:ident,
        }
    )+) => {
        $(
            #[doc = concat!($code, ": ", $what)]
            pub static $constant: $crate::Cause = $crate::Cause {
                code: $code,
                name: $name,
                reason: $reason,
                what: $what,
                why: $why,
                meaning: $meaning,
                remedy: $remedy,
                severity: $crate::Severity::$severity,
            };
        )+

        pub(crate) static ALL: &[&$crate::Cause] = &[$(&$constant),+];
    };
}
pub(crate) use causes;

/// Whether a failure is transient or needs action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// Transient: the operation is retried and succeeds once the cause is gone.
    Retried,
    /// Persists until a user or administrator acts.
    Stays,
}

/// The subsystem of a cause, identified by the letter in its code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// C: configuration files and manifests.
    Configuration,
    /// S: databases.
    Storage,
    /// N: nodes and the trust between them.
    Node,
    /// R: repartitioning.
    Repartition,
    /// P: the client protocol.
    Protocol,
    /// K: Kubernetes.
    Kubernetes,
    /// L: the command line.
    CommandLine,
    /// A: the admin APIs.
    Administration,
}

impl Class {
    /// Returns the letter that the codes of this class use.
    pub fn letter(self) -> char {
        match self {
            Self::Configuration => 'C',
            Self::Storage => 'S',
            Self::Node => 'N',
            Self::Repartition => 'R',
            Self::Protocol => 'P',
            Self::Kubernetes => 'K',
            Self::CommandLine => 'L',
            Self::Administration => 'A',
        }
    }

    /// Returns the name of the class for headings.
    pub fn title(self) -> &'static str {
        match self {
            Self::Configuration => "configuration",
            Self::Storage => "storage",
            Self::Node => "nodes and trust",
            Self::Repartition => "repartition",
            Self::Protocol => "client protocol",
            Self::Kubernetes => "Kubernetes",
            Self::CommandLine => "command line",
            Self::Administration => "administration",
        }
    }
}

impl Cause {
    /// Returns the class, from the letter in the code.
    pub fn class(&self) -> Class {
        match self.code.as_bytes().get(4) {
            Some(b'S') => Class::Storage,
            Some(b'N') => Class::Node,
            Some(b'R') => Class::Repartition,
            Some(b'P') => Class::Protocol,
            Some(b'K') => Class::Kubernetes,
            Some(b'L') => Class::CommandLine,
            Some(b'A') => Class::Administration,
            _ => Class::Configuration,
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.code)
    }
}
