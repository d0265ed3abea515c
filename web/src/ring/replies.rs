//! Replies as JavaScript values.

use js_sys::{Array, Object, Reflect, Uint8Array};
use trilith_redis::command::Reply;
use trilith_redis::double;
use trilith_sim::live::ClientReply;
use wasm_bindgen::JsValue;

/// JavaScript's `Number.MAX_SAFE_INTEGER`.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;

fn set(object: &Object, name: &str, value: &JsValue) {
    // Setting a property of a new object cannot fail.
    let _ = Reflect::set(object, &name.into(), value);
}

pub(super) fn completed_to_js(completed: &ClientReply) -> JsValue {
    let object = Object::new();
    set(&object, "id", &(completed.id as f64).into());
    set(&object, "node", &completed.node.into());
    set(&object, "askedMs", &(completed.sent_us as f64 / 1e3).into());
    let replied_ms = completed.replied_us as f64 / 1e3;
    set(&object, "answeredMs", &replied_ms.into());
    match &completed.reply {
        Reply::Error(text) => set(&object, "error", &text.as_ref().into()),
        reply => set(&object, "value", &reply_to_js(reply)),
    }
    object.into()
}

/// Converts a reply to a JavaScript value. Integers that are too large for a number become bigints.
fn reply_to_js(reply: &Reply) -> JsValue {
    match reply {
        Reply::Simple(text) | Reply::Error(text) => text.as_ref().into(),
        Reply::Int(number) if number.unsigned_abs() <= MAX_SAFE_INTEGER => (*number as f64).into(),
        Reply::Int(number) => (*number).into(),
        Reply::Bool(value) => (*value).into(),
        Reply::Bulk(bytes) | Reply::BigNumber(bytes) | Reply::Formatted(bytes) => {
            Uint8Array::from(bytes.as_ref()).into()
        }
        Reply::Null | Reply::NullArray => JsValue::NULL,
        Reply::Verbatim(text) => Uint8Array::from(text.as_bytes()).into(),
        Reply::Array(replies) | Reply::Set(replies) => {
            replies.iter().map(reply_to_js).collect::<Array>().into()
        }
        Reply::Double(text) => double::parse(text).unwrap_or(f64::NAN).into(),
        // Simulated requests never enable paged replies.
        Reply::Long(_) | Reply::Paged(_) | Reply::Encoded(..) => JsValue::UNDEFINED,
        Reply::Map(pairs) | Reply::Pairs(pairs) | Reply::Keyed(pairs) => {
            let pair =
                |(key, value): &(Reply, Reply)| Array::of2(&reply_to_js(key), &reply_to_js(value));
            pairs.iter().map(pair).collect::<Array>().into()
        }
    }
}
