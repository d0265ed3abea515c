//! The arguments of a native function, with the errors of Lua's auxiliary library.

use super::stack::{Exit, Kind, Stack};

impl Stack<'_> {
    pub(super) fn bad_argument(&self, at: i32, why: &str) -> Exit {
        let (name, is_method) = self
            .frame(0)
            .map(|frame| (frame.name, frame.is_method))
            .unwrap_or_default();
        Exit::Message(format!(
            "bad argument #{} to '{name}' ({why})",
            at - i32::from(is_method)
        ))
    }

    pub(super) fn wrong_type(&self, at: i32, expected: &str) -> Exit {
        self.bad_argument(
            at,
            &format!("{expected} expected, got {}", self.type_name(at)),
        )
    }

    pub(super) fn string_argument(&self, at: i32) -> Result<&[u8], Exit> {
        self.bytes(at).ok_or_else(|| self.wrong_type(at, "string"))
    }

    pub(super) fn number_argument(&self, at: i32) -> Result<f64, Exit> {
        if self.kind(at) == Kind::String {
            self.shared.work(self.length(at))?;
        }
        self.number(at).ok_or_else(|| self.wrong_type(at, "number"))
    }

    /// An integer; the nearest one of 32 bits if it has more.
    pub(super) fn integer_argument(&self, at: i32) -> Result<i32, Exit> {
        Ok(self.number_argument(at)? as i32)
    }

    pub(super) fn integer_or(&self, at: i32, default: i32) -> Result<i32, Exit> {
        match self.kind(at) {
            Kind::Nil => Ok(default),
            _ => self.integer_argument(at),
        }
    }
}
