//! How a feature declares and handles its operations. `docs/contributing/recipes.md` explains how to add one.

use crate::error::Error;
use crate::fields::Fields;
use crate::policy::{AudienceOp, Bots, Content, Fetch, MissingRoom, Ordering, Policy, Route};
use crate::principal::Principal;
use crate::service::Service;
use tim_wire::extension::TimResponse;

/// A response without its `id`.
pub(super) type Reply = Result<TimResponse, Error>;

type Guard = fn(&Service, &Principal) -> Result<(), Error>;
type Decode<T> = fn(&Fields<'_>) -> Result<T, Error>;

/// The validated request of one feature: an enum with a variant per operation, or a struct if there is only
/// one.
pub(super) trait Handler: Sized + 'static {
    const OPERATIONS: &'static [Declaration<Self>];

    /// Runs the request. A page ends before its response exceeds `bytes_max`.
    ///
    /// Permissions and limits belong in the methods that this calls, which the admin API shares.
    fn run(
        self,
        service: &Service,
        principal: &Principal,
        bytes_max: usize,
    ) -> impl Future<Output = Reply> + Send;
}

/// One operation.
pub(super) struct Declaration<T> {
    pub(super) policy: Policy,
    /// Set if the route is [`Route::Service`].
    pub(super) decoder: Option<(Guard, Decode<T>)>,
}

/// A declaration that still needs its route.
pub(super) struct Unrouted(Policy);

/// Begins a declaration. No part of the policy has a default.
pub(super) const fn declare(
    name: &'static str,
    ordering: Ordering,
    bots: Bots,
    fetch: Fetch,
    missing_room: MissingRoom,
    content: Content,
) -> Unrouted {
    Unrouted(Policy {
        name,
        route: Route::Service,
        ordering,
        bots,
        fetch,
        missing_room,
        content,
    })
}

impl Unrouted {
    /// Runs it in [`Handler::run`]. The first invalid field is reported, so clients can observe the order of
    /// the checks.
    pub(super) const fn decode<T>(self, decode: Decode<T>) -> Declaration<T> {
        self.guarded(|_, _| Ok(()), decode)
    }

    /// Like [`Self::decode`], with a check that takes precedence over invalid fields.
    pub(super) const fn guarded<T>(self, guard: Guard, decode: Decode<T>) -> Declaration<T> {
        Declaration {
            policy: self.0,
            decoder: Some((guard, decode)),
        }
    }

    /// Leaves it to its connection. Declarations are constants, so a failed assertion is a compile error.
    pub(super) const fn routed<T>(self, route: Route) -> Declaration<T> {
        assert!(!matches!(route, Route::Service), "use `decode` or `guarded`");
        assert!(
            matches!(
                (route, self.0.ordering, self.0.fetch),
                (Route::Watch, Ordering::Immediate, Fetch::NoFetch)
                    | (
                        Route::Audience(AudienceOp::Authors),
                        Ordering::Background,
                        Fetch::NoFetch
                    )
                    | (_, Ordering::Exclusive, Fetch::NoFetch)
            ),
            "an operation of a connection must be `NoFetch`, and `Exclusive` unless it is `watch` or `authors`"
        );
        Declaration {
            policy: Policy { route, ..self.0 },
            decoder: None,
        }
    }
}
