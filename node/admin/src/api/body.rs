//! Extractors for paths, query parameters and bodies. An unknown parameter or field is rejected, with the
//! most similar name as a hint. The `domain` of a caller that has a tenant passes its [`Confinement`].

use crate::access::names::Names;
use crate::access::tenant::DOMAIN;
use crate::access::{AdminState, Confinement};
use crate::limits;
use crate::problem::{self, Problem};
use axum::extract::path::ErrorKind;
use axum::extract::rejection::PathRejection;
use axum::extract::{self, FromRequest, FromRequestParts, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::str::FromStr;
use tim_catalogue::{administration as causes, configuration};
use tim_core::tenant::Tenant;
use utoipa::PartialSchema;
use utoipa::openapi::{RefOr, Schema, schema::Object};

/// A request's JSON body. Its field names are checked against the OpenAPI schema.
#[derive(Debug)]
pub struct Body<T>(pub T);

/// The path parameters.
#[derive(Debug)]
pub(super) struct Path<T>(pub(super) T);

/// The query parameters.
#[derive(Debug)]
pub(super) struct Params<T>(pub(super) T);

/// The parameter `domain`, or else the caller's tenant. It is for routes that were released without a query,
/// and so must keep ignoring other parameters.
#[derive(Debug)]
pub(super) struct Domain(pub(super) Option<Tenant>);

/// A message's ID or number. It may be a decimal string, because webhooks, streams and the SDKs return some
/// as strings.
#[derive(Debug, Clone, Copy)]
pub struct Integer<T>(pub T);

impl<'de, T: FromStr> Deserialize<'de> for Integer<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match Value::deserialize(deserializer)? {
            Value::String(text) => text,
            other => other.to_string(),
        };
        let invalid = |_| serde::de::Error::custom("must be a 64-bit integer, as a number or a string");
        text.parse::<T>().map(Self).map_err(invalid)
    }
}

impl<T: DeserializeOwned + PartialSchema> FromRequest<AdminState> for Body<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &AdminState) -> Result<Self, Problem> {
        let (parts, body) = request.into_parts();
        let confinement = parts.extensions.get::<Confinement>().cloned();
        let bytes = limits::route_body(&parts.extensions, body, state).await?;
        let mut body = members::<T>(&bytes)?;
        if let Some(confinement) = confinement {
            let has_domain = has_domain(T::schema());
            confinement.apply_to_body(&mut body, has_domain)?;
        }
        from_members(body).map(Self)
    }
}

impl<T: DeserializeOwned + PartialSchema + Send> FromRequestParts<AdminState> for Params<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &AdminState) -> Result<Self, Problem> {
        let mut given = pairs(parts.uri.query().unwrap_or_default())?;
        let has_domain = has_domain(T::schema());
        if let Some(names) = parts.extensions.get::<Names>() {
            given.retain(|(name, _)| (name == DOMAIN && has_domain) || !names.takes_param(name));
        }
        check_pairs::<T>(&given)?;
        if let Some(confinement) = parts.extensions.get::<Confinement>() {
            confinement.apply_to_params(&mut given, has_domain)?;
        }
        from_pairs(given).map(Self)
    }
}

impl FromRequestParts<AdminState> for Domain {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &AdminState) -> Result<Self, Problem> {
        let query = parts.uri.query().unwrap_or_default();
        let mut given: Vec<(String, String)> = serde_urlencoded::from_str(query).unwrap_or_default();
        given.retain(|(name, _)| name == "domain");
        if let Some(confinement) = parts.extensions.get::<Confinement>() {
            confinement.apply_to_params(&mut given, true)?;
        }
        Ok(Self(given.first().map(|(_, domain)| Tenant::new(domain))))
    }
}

impl<T: DeserializeOwned + Send> FromRequestParts<AdminState> for Path<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AdminState) -> Result<Self, Problem> {
        let path = extract::Path::from_request_parts(parts, state).await;
        path.map(|extract::Path(values)| Self(values))
            .map_err(|rejection| unreadable(&rejection))
    }
}

/// Converts an error in the path parameters.
fn unreadable(rejection: &PathRejection) -> Problem {
    if let PathRejection::FailedToDeserializePathParams(error) = rejection
        && let ErrorKind::InvalidUtf8InPathParam { key } = error.kind()
    {
        return Problem::field(key, "is not UTF-8");
    }
    invalid(&format!("invalid path: {rejection}"))
}

fn invalid(observed: &str) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, &causes::INVALID_REQUEST, observed)
}

/// Rejects fields that the schema lacks, and reports missing required ones.
fn check_names(schema: RefOr<Schema>, given: &[&str]) -> Result<(), Problem> {
    let RefOr::T(Schema::Object(Object {
        properties, required, ..
    })) = schema
    else {
        return Ok(());
    };
    if let Some(name) = given.iter().find(|name| !properties.contains_key(**name)) {
        return Err(problem::unknown(name, properties.keys()));
    }
    let missing = required.iter().find(|name| !given.contains(&name.as_str()));
    missing.map_or(Ok(()), |name| {
        Err(Problem::invalid(
            &configuration::MISSING_FIELD,
            name,
            "is missing",
        ))
    })
}

fn has_domain(schema: RefOr<Schema>) -> bool {
    matches!(schema, RefOr::T(Schema::Object(object)) if object.properties.contains_key("domain"))
}

pub fn read<T: DeserializeOwned + PartialSchema>(bytes: &[u8]) -> Result<T, Problem> {
    from_members(members::<T>(bytes)?)
}

/// Reads an object within a body, and checks its field names too.
pub(super) fn nested<T: DeserializeOwned + PartialSchema>(members: Map<String, Value>) -> Result<T, Problem> {
    let names: Vec<&str> = members.keys().map(String::as_str).collect();
    check_names(T::schema(), &names)?;
    from_members(members)
}

fn members<T: PartialSchema>(bytes: &[u8]) -> Result<Map<String, Value>, Problem> {
    let value: Value =
        tim_wire::read_json(bytes).map_err(|error| invalid(&format!("the body is not JSON: {error}")))?;
    let Value::Object(members) = value else {
        return Err(invalid("the body is not a JSON object"));
    };
    check_names(T::schema(), &Vec::from_iter(members.keys().map(String::as_str)))?;
    Ok(members)
}

fn from_members<T: DeserializeOwned>(members: Map<String, Value>) -> Result<T, Problem> {
    serde_path_to_error::deserialize(Value::Object(members))
        .map_err(|error| at(&error.path().to_string(), error.inner()))
}

pub fn params<T: DeserializeOwned + PartialSchema>(query: &str) -> Result<T, Problem> {
    let pairs = pairs(query)?;
    check_pairs::<T>(&pairs)?;
    from_pairs(pairs)
}

fn pairs(query: &str) -> Result<Vec<(String, String)>, Problem> {
    serde_urlencoded::from_str(query).map_err(|error| invalid(&format!("invalid query parameters: {error}")))
}

fn check_pairs<T: PartialSchema>(pairs: &[(String, String)]) -> Result<(), Problem> {
    let names: Vec<&str> = pairs.iter().map(|(name, _)| name.as_str()).collect();
    check_names(T::schema(), &names)
}

fn from_pairs<T: DeserializeOwned>(pairs: Vec<(String, String)>) -> Result<T, Problem> {
    let pairs =
        serde::de::value::MapDeserializer::new(pairs.into_iter().map(|(name, value)| (name, Param(value))));
    serde_path_to_error::deserialize(pairs).map_err(
        |error: serde_path_to_error::Error<serde::de::value::Error>| {
            at(&error.path().to_string(), error.inner())
        },
    )
}

fn at(path: &str, error: &impl std::fmt::Display) -> Problem {
    match path {
        "." | "?" => invalid(&error.to_string()),
        path => Problem::field(path, &error.to_string()),
    }
}

/// Deserialises a parameter's text as the type of its field.
struct Param(String);

impl Param {
    fn number<T: FromStr>(&self) -> Result<T, serde::de::value::Error> {
        let invalid = |_| serde::de::Error::custom(format!("{:?} is not a number", self.0));
        self.0.parse().map_err(invalid)
    }
}

impl<'de> serde::de::IntoDeserializer<'de, serde::de::value::Error> for Param {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> serde::Deserializer<'de> for Param {
    type Error = serde::de::value::Error;

    fn deserialize_any<V: serde::de::Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        visitor.visit_string(self.0)
    }

    fn deserialize_option<V: serde::de::Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        visitor.visit_some(self)
    }

    fn deserialize_u32<V: serde::de::Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        visitor.visit_u32(self.number()?)
    }

    fn deserialize_u64<V: serde::de::Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        visitor.visit_u64(self.number()?)
    }

    fn deserialize_bool<V: serde::de::Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        let invalid = |_| serde::de::Error::custom(format!("{:?} is neither true nor false", self.0));
        visitor.visit_bool(self.0.parse().map_err(invalid)?)
    }

    fn deserialize_enum<V: serde::de::Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        visitor.visit_enum(serde::de::IntoDeserializer::into_deserializer(self.0))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u16 u128 f32 f64 char str string bytes byte_buf unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}
