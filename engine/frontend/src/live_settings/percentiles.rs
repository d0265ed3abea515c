//! `latency-tracking-info-percentiles`: the percentiles in INFO latencystats.

use std::fmt;

/// The name of the setting.
pub const PERCENTILES: &str = "latency-tracking-info-percentiles";

/// Limits the output of INFO latencystats, where each percentile lengthens every command's line.
const MAX_PERCENTILES: usize = 100;

/// A list of percentiles, each between 0 and 100.
#[derive(Clone, Debug, PartialEq)]
pub struct Percentiles(pub(crate) Vec<f64>);

impl Default for Percentiles {
    fn default() -> Self {
        Self(vec![50.0, 99.0, 99.9])
    }
}

impl Percentiles {
    /// Parses numbers that are separated by spaces.
    ///
    /// # Errors
    /// Redis's message for an invalid list.
    pub fn parse(text: &str) -> Result<Self, String> {
        let parse = |(index, token): (usize, &str)| match token.parse() {
            _ if index == MAX_PERCENTILES => Err(format!(
                "{PERCENTILES} takes at most {MAX_PERCENTILES} parameters"
            )),
            Ok(number) if (0.0..=100.0).contains(&number) => Ok(number),
            Ok(_) => Err(format!(
                "{PERCENTILES} parameters should sit between [0.0,100.0]"
            )),
            Err(_) => Err(format!("Invalid {PERCENTILES} parameters")),
        };
        let numbers = text.split_ascii_whitespace().enumerate().map(parse);
        numbers.collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for Percentiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tokens: Vec<_> = self.0.iter().map(f64::to_string).collect();
        f.write_str(&tokens.join(" "))
    }
}
