//! The decimal digits of a double, by Grisu2 (Loitsch, 2010).
//!
//! The digits always round-trip, but for about one double in a thousand they are not the shortest or the nearest. The
//! standard library's digits would differ from Redis's in those cases, and scripts store the formatted numbers.

/// The value `mantissa` × 2^`exponent`.
#[derive(Clone, Copy)]
struct ExtendedFloat {
    mantissa: u64,
    exponent: i32,
}

const MIN_POWER: i32 = -348;
const POWER_STEP: i32 = 8;

/// Every eighth power of ten, starting at [`MIN_POWER`].
static POWERS: [ExtendedFloat; 87] = {
    let mut powers = [power_of_ten(0); 87];
    let mut index = 0;
    while index < powers.len() {
        powers[index] = power_of_ten(MIN_POWER + POWER_STEP * index as i32);
        index += 1;
    }
    powers
};

/// Computes 10^`power`, rounded to 64 bits. 60 guard bits absorb the intermediate rounding errors.
const fn power_of_ten(mut power: i32) -> ExtendedFloat {
    let (mut mantissa, mut exponent) = (1u128 << 123, -123);
    while power != 0 {
        (mantissa, exponent) = match power > 0 {
            true => (mantissa * 10, exponent),
            false => ((mantissa << 4) / 10, exponent - 4),
        };
        let excess = 4 - mantissa.leading_zeros();
        mantissa >>= excess;
        exponent += excess as i32;
        power -= power.signum();
    }
    ExtendedFloat {
        mantissa: ((mantissa + (1 << 59)) >> 60) as u64,
        exponent: exponent + 60,
    }
}

/// Returns a positive number's rounding interval as mantissas (lower bound, value, upper bound) with a common binary
/// exponent.
fn interval(number: f64) -> ([u64; 3], i32) {
    const LEADING_BIT: u64 = 1 << 52;
    let fraction = number.to_bits() % LEADING_BIT;
    let (mantissa, exponent) = match (number.to_bits() / LEADING_BIT) as i32 {
        0 => (fraction, -1074),
        biased => (fraction + LEADING_BIT, biased - 1075),
    };
    // Doubles are twice as dense below a power of two.
    let below = if fraction == 0 { 1 } else { 2 };
    let quarters = [4 * mantissa - below, 4 * mantissa, 4 * mantissa + 2];
    let shift = quarters[2].leading_zeros();
    let bounds = quarters.map(|bound| bound << shift);
    (bounds, exponent - 2 - shift as i32)
}

/// The index of a power of ten whose product with a mantissa of this exponent has 32 to 60 bits after the point.
fn power_for(exponent: i32) -> usize {
    // The estimate is always too low. If two powers fit, Redis also takes the smaller one.
    let estimate = (f64::from(-exponent - 87) * std::f64::consts::LOG10_2) as i32;
    let mut index = ((estimate - MIN_POWER) / POWER_STEP) as usize;
    while exponent + POWERS[index].exponent + 64 < -60 {
        index += 1;
    }
    index
}

/// Converts a positive, finite number to decimal digits and a power of ten.
pub(super) fn decimal(number: f64) -> (u64, i32) {
    let (bounds, exponent) = interval(number);
    let index = power_for(exponent);
    let power = POWERS[index];
    let point = -(exponent + power.exponent + 64);
    let [lower, exact, upper] =
        bounds.map(|bound| (u128::from(bound) * u128::from(power.mantissa) + (1 << 63)) >> 64);
    // The products are rounded, so only a narrower interval is safe.
    let (lower, upper) = (lower + 1, upper - 1);
    let (mut width, mut distance) = (upper - lower, upper - exact);

    // Generates digits of the upper bound until the remainder fits in the interval.
    let integer_part = (upper >> point) as u64;
    let mut digit_exponent = integer_part.ilog10() as i32;
    let (mut digits, mut rest, unit) = loop {
        let scale = 10u64.pow(digit_exponent.unsigned_abs());
        let rest = upper - (u128::from(integer_part - integer_part % scale) << point);
        if rest <= width || digit_exponent == 0 {
            break (integer_part / scale, rest, u128::from(scale) << point);
        }
        digit_exponent -= 1;
    };
    while rest > width || rest == width && digit_exponent < 0 {
        digits = 10 * digits + ((10 * rest) >> point) as u64;
        (rest, width, distance) = ((10 * rest) & (unit - 1), 10 * width, 10 * distance);
        digit_exponent -= 1;
    }

    // Decrements the last digit while that brings the result closer to the exact value.
    while rest + unit <= width && (rest + unit).abs_diff(distance) < rest.abs_diff(distance) {
        digits -= 1;
        rest += unit;
    }
    let scaled_by = MIN_POWER + POWER_STEP * index as i32;
    (digits, digit_exponent - scaled_by)
}
