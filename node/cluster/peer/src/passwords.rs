//! Tags of verified passwords.

use bytes::Bytes;
use tim_proto::peer::v1 as peer;

/// The length of a tag.
pub const TAG_BYTES: usize = 32;
/// The maximum number of tags in one message.
pub const TAGS_MAX: usize = 512;

/// A tag in its wire form.
pub type TagBytes = [u8; TAG_BYTES];

/// Encodes a request to cache tags.
pub fn remember_request(tags: impl IntoIterator<Item = TagBytes>) -> peer::RememberRequest {
    let tags = tags.into_iter().map(|tag| Bytes::copy_from_slice(&tag));
    peer::RememberRequest { tags: tags.collect() }
}

/// Decodes the tags of a request, which may have at most [`TAGS_MAX`].
pub fn tags(request: &peer::RememberRequest) -> Option<Vec<TagBytes>> {
    if request.tags.len() > TAGS_MAX {
        return None;
    }
    request.tags.iter().map(tag_of).collect()
}

/// Encodes a query for a cached tag.
pub fn is_remembered_request(tag: &TagBytes) -> peer::IsRememberedRequest {
    peer::IsRememberedRequest {
        tag: Bytes::copy_from_slice(tag),
    }
}

/// Decodes the tag of a query.
pub fn tag(request: &peer::IsRememberedRequest) -> Option<TagBytes> {
    tag_of(&request.tag)
}

fn tag_of(bytes: &Bytes) -> Option<TagBytes> {
    bytes.as_ref().try_into().ok()
}
