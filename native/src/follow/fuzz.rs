//! What the fuzz target needs of `follow`.

use super::state::State;

/// Whether these bytes are a `state.json`.
pub fn state(bytes: &[u8]) -> bool {
    serde_json::from_slice::<State>(bytes).is_ok()
}
