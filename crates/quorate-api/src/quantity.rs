//! Kubernetes resource quantities, such as `10Gi`, `1.5G`, `500M` and `1e9`.

use std::{borrow::Cow, cmp::Ordering, fmt, ops::Add};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, de};

/// A quantity as it was written, as a string or a number. It may be malformed: see [`Quantity::parse`].
///
/// Quantities compare by value, so `1Gi` equals `1024Mi`.
#[derive(Debug, Clone, Eq, Serialize)]
#[serde(transparent)]
pub struct Quantity(pub String);

impl PartialEq for Quantity {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0 || self.compare(other) == Some(Ordering::Equal)
    }
}

/// The numeric value of a [`Quantity`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Amount {
    /// The value in billionths, the finest precision that Kubernetes supports.
    nanos: i128,
}

impl Amount {
    /// Returns whether the amount is greater than zero.
    pub fn is_positive(self) -> bool {
        self.nanos > 0
    }
}

impl Add for Amount {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { nanos: self.nanos.saturating_add(other.nanos) }
    }
}

impl Quantity {
    /// Parses the quantity like `resource.ParseQuantity` in apimachinery. Returns `None` if it is malformed.
    ///
    /// Values saturate at about 10²⁹, far beyond the size of any volume.
    pub fn parse(&self) -> Option<Amount> {
        let text = self.0.as_str();
        let (sign, rest) = match text.strip_prefix('-') {
            Some(rest) => (-1, rest),
            None => (1, text.strip_prefix('+').unwrap_or(text)),
        };

        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
        let (number, suffix) = rest.split_at(end);
        let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
        if integer.len() + fraction.len() == 0 || fraction.contains('.') {
            return None;
        }
        let (binary_exponent, decimal_exponent) = scale(suffix)?;

        let mut nanos: i128 = 0;
        for digit in integer.bytes().chain(fraction.bytes()) {
            nanos = nanos.saturating_mul(10).saturating_add(i128::from(digit - b'0'));
        }

        nanos = nanos.saturating_mul(1 << binary_exponent);
        let shift = decimal_exponent + 9 - i32::try_from(fraction.len()).ok()?;
        for _ in 0..shift.unsigned_abs().min(60) {
            nanos = if shift > 0 {
                nanos.saturating_mul(10)
            } else {
                nanos.div_euclid(10)
            };
        }

        Some(Amount { nanos: nanos.saturating_mul(sign) })
    }

    /// Returns the smallest integer greater than this quantity, or `None` if the quantity is malformed.
    pub fn above(&self) -> Option<Self> {
        let floor = self.parse()?.nanos.div_euclid(1_000_000_000);
        Some(Self((floor + 1).to_string()))
    }

    /// Returns the quantity without its fraction, or `None` if it is malformed, negative or too large.
    pub fn whole(&self) -> Option<u64> {
        self.parse()?.nanos.div_euclid(1_000_000_000).try_into().ok()
    }

    /// Compares two quantities by value. Returns `None` if either is malformed.
    pub fn compare(&self, other: &Self) -> Option<Ordering> {
        Some(self.parse()?.cmp(&other.parse()?))
    }
}

/// Returns the exponents of two and of ten that a suffix represents.
fn scale(suffix: &str) -> Option<(u32, i32)> {
    Some(match suffix {
        "" => (0, 0),
        "n" => (0, -9),
        "u" => (0, -6),
        "m" => (0, -3),
        "k" => (0, 3),
        "M" => (0, 6),
        "G" => (0, 9),
        "T" => (0, 12),
        "P" => (0, 15),
        "E" => (0, 18),
        "Ki" => (10, 0),
        "Mi" => (20, 0),
        "Gi" => (30, 0),
        "Ti" => (40, 0),
        "Pi" => (50, 0),
        "Ei" => (60, 0),
        _ => {
            let exponent = suffix.strip_prefix(['e', 'E'])?;
            let exponent: i32 = exponent.parse().ok()?;
            (0, exponent.clamp(-60, 60))
        }
    })
}

impl fmt::Display for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl<'de> Deserialize<'de> for Quantity {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl de::Visitor<'_> for Visitor {
            type Value = Quantity;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a quantity such as 10Gi")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Quantity, E> {
                Ok(Quantity(text.to_owned()))
            }

            fn visit_i64<E: de::Error>(self, number: i64) -> Result<Quantity, E> {
                Ok(Quantity(number.to_string()))
            }

            fn visit_u64<E: de::Error>(self, number: u64) -> Result<Quantity, E> {
                Ok(Quantity(number.to_string()))
            }
        }

        deserializer.deserialize_any(Visitor)
    }
}

impl JsonSchema for Quantity {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Quantity".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "x-kubernetes-int-or-string": true })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quantity(text: &str) -> Quantity {
        Quantity(text.to_owned())
    }

    #[test]
    fn amounts_compare_across_units() {
        let rising = ["-1", "0", "1n", "1u", "1m", "0.5", "1", "1k", "1Ki", "1M", "1Mi", "999M", "1G", "1Gi"];
        let rising = rising
            .into_iter()
            .chain(["1.5Gi", "2Gi", "1T", "1Ti", "1P", "1Pi", "1E", "1Ei", "16Ei"]);
        let rising: Vec<_> = rising.map(quantity).collect();
        for pair in rising.windows(2) {
            assert_eq!(pair[0].compare(&pair[1]), Some(Ordering::Less), "{} < {}", pair[0], pair[1]);
        }
        for (a, b) in
            [("1Gi", "1073741824"), ("1e9", "1G"), ("1E3", "1k"), (".5", "500m"), ("1.", "1"), ("+2", "2")]
        {
            assert_eq!(quantity(a), quantity(b));
        }
    }

    #[test]
    fn above_returns_the_next_integer() {
        for (text, above) in [("1Gi", "1073741825"), ("1.5", "2"), ("0", "1"), ("1500m", "2")] {
            assert_eq!(quantity(text).above().unwrap().0, above, "{text}");
        }
    }

    #[test]
    fn malformed_quantities_do_not_parse() {
        assert_ne!(quantity("1Gi"), quantity("1G"));
        for text in ["", "-", ".", "ten", "10gi", "10 Gi", "1.2.3", "Gi", "1e", "10GiB", "0x10", "1K"] {
            assert_eq!(quantity(text).parse(), None, "{text:?}");
        }
    }
}
