//! The arguments of a native function, with the errors of Lua's auxiliary library.

use super::stack::{Exit, Kind, Stack};

impl Stack<'_> {
    pub(super) fn bad_argument(&self, index: i32, reason: &str) -> Exit {
        let frame = self.frame(0).map(|frame| (frame.name, frame.is_method));
        let (name, is_method) = frame.unwrap_or_default();
        let number = index - i32::from(is_method);
        Exit::Message(format!("bad argument #{number} to '{name}' ({reason})"))
    }

    pub(super) fn wrong_type(&self, index: i32, expected: &str) -> Exit {
        let reason = format!("{expected} expected, got {}", self.type_name(index));
        self.bad_argument(index, &reason)
    }

    pub(super) fn string_argument(&self, index: i32) -> Result<&[u8], Exit> {
        self.bytes(index)
            .ok_or_else(|| self.wrong_type(index, "string"))
    }

    pub(super) fn number_argument(&self, index: i32) -> Result<f64, Exit> {
        if self.kind(index) == Kind::String {
            self.shared.charge_work(self.length(index))?;
        }
        self.number(index)
            .ok_or_else(|| self.wrong_type(index, "number"))
    }

    /// Reads an integer argument, saturating to 32 bits.
    pub(super) fn integer_argument(&self, index: i32) -> Result<i32, Exit> {
        Ok(self.number_argument(index)? as i32)
    }

    pub(super) fn integer_or(&self, index: i32, default: i32) -> Result<i32, Exit> {
        match self.kind(index) {
            Kind::Nil => Ok(default),
            _ => self.integer_argument(index),
        }
    }
}
