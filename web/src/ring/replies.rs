//! Replies as JavaScript values.

use js_sys::{Array, Object, Reflect, Uint8Array};
use trilith::command::Reply;
use trilith::sim::live::ClientReply;
use wasm_bindgen::JsValue;

/// The largest integer that a JavaScript number represents exactly, with all below it.
const EXACT_MOST: u64 = (1 << 53) - 1;

fn set(object: &Object, name: &str, value: &JsValue) {
    // Setting a property of a new object cannot fail.
    let _ = Reflect::set(object, &name.into(), value);
}

/// An answer to a request.
pub(super) fn answer(answer: &ClientReply) -> JsValue {
    let object = Object::new();
    set(&object, "id", &(answer.id as f64).into());
    set(&object, "node", &answer.node.into());
    set(&object, "askedMs", &(answer.sent_us as f64 / 1e3).into());
    let answered_ms = answer.replied_us as f64 / 1e3;
    set(&object, "answeredMs", &answered_ms.into());
    match &answer.reply {
        Reply::Error(text) => set(&object, "error", &text.as_ref().into()),
        reply => set(&object, "value", &value(reply)),
    }
    object.into()
}

/// A reply as a value: integers that are too large for a number become a bigint.
fn value(reply: &Reply) -> JsValue {
    match reply {
        Reply::Simple(text) | Reply::Error(text) => text.as_ref().into(),
        Reply::Int(number) if number.unsigned_abs() <= EXACT_MOST => (*number as f64).into(),
        Reply::Int(number) => (*number).into(),
        Reply::Bool(value) => (*value).into(),
        Reply::Bulk(bytes) | Reply::BigNumber(bytes) | Reply::Formatted(bytes) => {
            Uint8Array::from(bytes.as_ref()).into()
        }
        Reply::Null | Reply::NullArray => JsValue::NULL,
        Reply::Verbatim(text) => Uint8Array::from(text.as_bytes()).into(),
        Reply::Array(replies) | Reply::Set(replies) => {
            replies.iter().map(value).collect::<Array>().into()
        }
        Reply::Double(text) => trilith::double::parse(text).unwrap_or(f64::NAN).into(),
        // A ring's requests never ask for a reply in pages.
        Reply::Long(_) | Reply::Paged(_) | Reply::Encoded(..) => JsValue::UNDEFINED,
        Reply::Map(pairs) | Reply::Pairs(pairs) | Reply::Keyed(pairs) => {
            let pair = |(key, of): &(Reply, Reply)| Array::of2(&value(key), &value(of));
            pairs.iter().map(pair).collect::<Array>().into()
        }
    }
}
