//! How a feature declares and handles its operations. CONTRIBUTING.md explains how to add one.

use crate::error::Error;
use crate::fields::Fields;
use crate::principal::Principal;
use crate::service::Service;
use tim_wire::complete::TimResponse;

/// A response without its `id`.
pub(super) type Reply = Result<TimResponse, Error>;

type Guard = fn(&Service, &Principal) -> Result<(), Error>;
type Decode<T> = fn(&Fields<'_>) -> Result<T, Error>;

/// The validated request of one feature: an enum with a variant per operation, or a struct if there is only one.
pub(super) trait Handler: Sized + 'static {
    const OPERATIONS: &'static [Declaration<Self>];

    /// Runs the request. A page ends before its response exceeds `bytes_max`.
    ///
    /// Permissions, limits and feature levels belong in the methods that this calls, which the admin API shares.
    fn run(
        self,
        service: &Service,
        principal: &Principal,
        bytes_max: usize,
    ) -> impl Future<Output = Reply> + Send;
}

/// One operation.
pub(super) struct Declaration<T> {
    /// The value of `request.op`, which is also the label in telemetry.
    pub(super) name: &'static str,
    pub(super) guard: Guard,
    /// The first invalid field is reported, so clients can observe the order of the checks.
    pub(super) decode: Decode<T>,
}

pub(super) const fn declare<T>(name: &'static str, decode: Decode<T>) -> Declaration<T> {
    guarded(name, |_, _| Ok(()), decode)
}

/// Declares an operation with a check that takes precedence over invalid fields.
pub(super) const fn guarded<T>(name: &'static str, guard: Guard, decode: Decode<T>) -> Declaration<T> {
    Declaration { name, guard, decode }
}
