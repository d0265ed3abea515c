//! `math.random` with per-VM state. A seed produces the same sequence as in Redis, on every platform.

use std::hash::{BuildHasher, RandomState};

use crate::stack::{Exit, NativeFn, Stack};

pub(super) const MATH: &[(&str, NativeFn)] = &[("random", random), ("randomseed", randomseed)];

/// The generator of POSIX's `lrand48`.
pub(crate) struct Rand48(u64);

impl Default for Rand48 {
    fn default() -> Self {
        Self(RandomState::new().hash_one(0))
    }
}

impl Rand48 {
    /// Returns the next random number in [0, 1).
    fn next_fraction(&mut self) -> f64 {
        self.0 = self.0.wrapping_mul(0x5_DEEC_E66D).wrapping_add(11) % (1 << 48);
        f64::from((self.0 >> 17) as i32 % i32::MAX) / f64::from(i32::MAX)
    }
}

fn random(stack: &Stack<'_>) -> Result<i32, Exit> {
    let fraction = stack.shared.session.borrow_mut().random.next_fraction();
    let (low, high) = match stack.top() {
        0 => {
            stack.push_number(fraction);
            return Ok(1);
        }
        1 => (1, stack.integer_argument(1)?),
        2 => (stack.integer_argument(1)?, stack.integer_argument(2)?),
        _ => return Err("wrong number of arguments".into()),
    };
    if low > high {
        return Err(stack.bad_argument(stack.top(), "interval is empty"));
    }
    let (low, high) = (f64::from(low), f64::from(high));
    stack.push_number((fraction * (high - low + 1.0)).floor() + low);
    Ok(1)
}

fn randomseed(stack: &Stack<'_>) -> Result<i32, Exit> {
    // Keep the low bits, because seeds are often millisecond timestamps.
    let seed = stack.number_argument(1)? as i64 as u32;
    stack.shared.session.borrow_mut().random = Rand48(u64::from(seed) << 16 | 0x330E);
    Ok(0)
}
