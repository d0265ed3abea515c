//! The decimal digits of a double, by Grisu2 (Loitsch, 2010).
//!
//! They always read back exactly, but for about one double in a thousand they are not the shortest or the nearest. The
//! standard library's digits would differ from Redis's there, and scripts store these texts.

/// `mantissa` times two to the `exponent`.
#[derive(Clone, Copy)]
struct Power {
    mantissa: u64,
    exponent: i32,
}

const MIN_POWER: i32 = -348;
const POWER_STEP: i32 = 8;

/// Every eighth power of ten from [`MIN_POWER`] on.
static POWERS: [Power; 87] = {
    let mut powers = [power_of_ten(0); 87];
    let mut index = 0;
    while index < powers.len() {
        powers[index] = power_of_ten(MIN_POWER + POWER_STEP * index as i32);
        index += 1;
    }
    powers
};

/// Rounded to 64 bits. The 60 further bits absorb the errors of the steps.
const fn power_of_ten(mut power: i32) -> Power {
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
    Power {
        mantissa: ((mantissa + (1 << 59)) >> 60) as u64,
        exponent: exponent + 60,
    }
}

/// A positive number between the bounds of what rounds to it, as mantissas with a common binary exponent.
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
    (
        quarters.map(|bound| bound << shift),
        exponent - 2 - shift as i32,
    )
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

/// A positive, finite number as an integer and the power of ten to multiply it by.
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

    // Takes digits of the upper bound until what is left of it fits into the interval.
    let whole = (upper >> point) as u64;
    let mut place = whole.ilog10() as i32;
    let (mut digits, mut rest, unit) = loop {
        let scale = 10u64.pow(place.unsigned_abs());
        let rest = upper - (u128::from(whole - whole % scale) << point);
        if rest <= width || place == 0 {
            break (whole / scale, rest, u128::from(scale) << point);
        }
        place -= 1;
    };
    while rest > width || rest == width && place < 0 {
        digits = 10 * digits + ((10 * rest) >> point) as u64;
        (rest, width, distance) = ((10 * rest) & (unit - 1), 10 * width, 10 * distance);
        place -= 1;
    }

    // Lowers the last digit while that comes closer to the number.
    while rest + unit <= width && (rest + unit).abs_diff(distance) < rest.abs_diff(distance) {
        digits -= 1;
        rest += unit;
    }
    (digits, place - MIN_POWER - POWER_STEP * index as i32)
}
