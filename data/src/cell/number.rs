//! Numbers as programs, spreadsheets and accountants write them. Only the form `1.234` or `1,234`
//! needs a decimal mark from the caller; every other spelling is unambiguous.

const SPACES: [char; 4] = [' ', '\u{a0}', '\u{202f}', '\u{2009}'];
const MINUS: [char; 3] = ['-', '−', '–'];
const CURRENCIES: [&str; 22] = [
    "US$", "HK$", "NZ$", "CA$", "AU$", "A$", "C$", "R$", "USD", "EUR", "GBP", "CHF", "JPY", "CNY",
    "INR", "CAD", "AUD", "kr.", "kr", "zł", "Kč", "руб.",
];

/// What a number reveals about the decimal mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MarkEvidence {
    None,
    /// The decimal mark is this one.
    Certain(char),
    /// This mark precedes either three decimals or a group of thousands.
    Ambiguous(char),
}

/// A parsed number, and how it was written.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Number<'a> {
    pub(crate) value: f64,
    pub(crate) mark: MarkEvidence,
    /// A currency, `%` or nothing.
    pub(crate) unit: &'a str,
}

/// `None` for text, for infinity, and for codes such as `00501`.
pub(crate) fn parse(text: &str, decimal: char) -> Option<Number<'_>> {
    parse_plain(text, decimal).or_else(|| parse_formatted(text, decimal))
}

/// The common case, `-12.5`, in one pass. Up to 15 digits and their power of ten are exact in an
/// `f64`, so the quotient is correctly rounded (Clinger, "How to Read Floating Point Numbers
/// Accurately", 1990).
#[inline(always)]
pub(super) fn parse_plain(text: &str, decimal: char) -> Option<Number<'_>> {
    const POWERS: [f64; 15] =
        [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14];
    let bytes = text.as_bytes();
    let is_negative = *bytes.first()? == b'-';
    let digits = &bytes[usize::from(is_negative)..];
    let mut mantissa = 0u64;
    let mut whole = digits.len();
    for (at, byte) in digits.iter().enumerate() {
        match byte.wrapping_sub(b'0') {
            digit @ 0..=9 => mantissa = mantissa.wrapping_mul(10).wrapping_add(digit.into()),
            _ if *byte == b'.' && whole == digits.len() => whole = at,
            _ => return None,
        }
    }
    let decimals = digits.len().saturating_sub(whole + 1);
    let starts_with_zero = *digits.first()? == b'0';
    let is_ambiguous = decimals == 3 && whole <= 3 && !starts_with_zero;
    if whole == 0 || starts_with_zero && whole > 1 || is_ambiguous && decimal != '.' {
        return None;
    }
    let value = match whole + decimals {
        ..=15 => f64::from_bits(
            (mantissa as i64 as f64 / POWERS[decimals]).to_bits() | u64::from(is_negative) << 63,
        ),
        _ => text.parse().ok().filter(|value: &f64| value.is_finite())?,
    };
    let mark = match (whole < digits.len(), is_ambiguous) {
        (false, _) => MarkEvidence::None,
        (true, false) => MarkEvidence::Certain('.'),
        (true, true) => MarkEvidence::Ambiguous('.'),
    };
    Some(Number { value, mark, unit: "" })
}

fn parse_formatted(text: &str, decimal: char) -> Option<Number<'_>> {
    // `1.5e-7`, without an allocation.
    if let [b'-', b'1'..=b'9', b'.', ..] | [b'1'..=b'9', b'.', ..] = text.as_bytes()
        && text.contains(['e', 'E'])
        && let Ok(value) = text.parse::<f64>()
    {
        return value.is_finite().then_some(Number {
            value,
            mark: MarkEvidence::Certain('.'),
            unit: "",
        });
    }
    let Some(start) = text.bytes().position(|byte| byte.is_ascii_digit()) else {
        return accounting_zero(text);
    };
    let end = text.bytes().rposition(|byte| byte.is_ascii_digit())? + 1;
    let start =
        start - usize::from(text[..start].ends_with(['.', ',']) && !text[..start].ends_with("kr."));
    let end = end + usize::from(text[end..].starts_with(['.', decimal]));
    let before = parse_affix(&text[..start])?;
    let digits = &text[start..end];
    let after = parse_affix(&text[end..])?;
    let sign = match (before.sign, after.sign) {
        (None | Some('+'), None) => 1.0,
        (Some('-'), None) | (Some('('), Some(')')) => -1.0,
        // Ledgers write `12.50-`, but `2-` is a grade.
        (None, Some('-')) if digits.contains(['.', ',']) => -1.0,
        _ => return None,
    };
    let unit = if before.unit.is_empty() { after.unit } else { before.unit };
    let (value, mark) = parse_unsigned(digits, decimal)?;
    let is_code = match digits.as_bytes() {
        // A month, as in `01.2024`.
        [b'0', _, b'.', b'1', b'9', _, _] | [b'0', _, b'.', b'2', b'0', _, _] => true,
        [b'0', b'0'..=b'9', ..] => mark == MarkEvidence::None && unit.is_empty(),
        _ => false,
    };
    (!is_code).then_some(Number { value: sign * value, mark, unit })
}

/// Excel's accounting format shows zero as `$ -`.
fn accounting_zero(text: &str) -> Option<Number<'_>> {
    let Affix { sign, unit } = text.contains('-').then(|| parse_affix(text))??;
    (sign == Some('-') && unit.starts_with(is_currency_sign)).then_some(Number {
        value: 0.0,
        mark: MarkEvidence::None,
        unit,
    })
}

/// The sign and unit before or after the digits.
#[derive(Default)]
struct Affix<'a> {
    sign: Option<char>,
    unit: &'a str,
}

fn parse_affix(mut text: &str) -> Option<Affix<'_>> {
    let mut parsed = Affix::default();
    while let Some(first) = text.chars().next() {
        let mut length = first.len_utf8();
        if MINUS.contains(&first) || matches!(first, '+' | '(' | ')') {
            if parsed.sign.replace(if MINUS.contains(&first) { '-' } else { first }).is_some() {
                return None;
            }
        } else if !SPACES.contains(&first) {
            if first != '%' && !is_currency_sign(first) {
                length = CURRENCIES.iter().find(|name| text.starts_with(**name))?.len();
            }
            parsed.unit = &text[..length];
        }
        text = &text[length..];
    }
    Some(parsed)
}

fn is_currency_sign(sign: char) -> bool {
    matches!(sign, '$' | '¢'..='¥' | '\u{20a0}'..='\u{20cf}' | '฿' | '֏' | '؋' | '৳' | '៛' | '﷼' | '＄' | '￡' | '￥' | '￦')
}

fn parse_unsigned(digits: &str, decimal: char) -> Option<(f64, MarkEvidence)> {
    let (mantissa, exponent) = digits.split_at(digits.find(['e', 'E']).unwrap_or(digits.len()));
    let (whole, fraction, mark) = match mantissa.rfind(['.', ',']) {
        None => (mantissa, "", MarkEvidence::None),
        Some(at) => {
            let whole = &mantissa[..at];
            let last = char::from(mantissa.as_bytes()[at]);
            let fraction = &mantissa[at + 1..];
            if whole.contains(last) {
                (mantissa, "", MarkEvidence::Certain(other_mark(last)))
            } else if !exponent.is_empty() || !is_grouped(mantissa, last) {
                (whole, fraction, MarkEvidence::Certain(last))
            } else if last == decimal {
                (whole, fraction, MarkEvidence::Ambiguous(last))
            } else {
                (mantissa, "", MarkEvidence::Ambiguous(last))
            }
        }
    };
    let is_group_separator = |separator: char| {
        (SPACES.contains(&separator) || matches!(separator, '.' | ',' | '\'' | '’'))
            && is_grouped(whole, separator)
    };
    if !are_digits(fraction)
        || !whole
            .chars()
            .find(|character| !character.is_ascii_digit())
            .is_none_or(is_group_separator)
    {
        return None;
    }
    let mut plain = String::with_capacity(digits.len() + 1);
    plain.extend(whole.chars().filter(char::is_ascii_digit));
    plain.extend([".", fraction]);
    plain.extend(
        exponent.chars().map(|character| if MINUS.contains(&character) { '-' } else { character }),
    );
    Some((plain.parse().ok().filter(|value: &f64| value.is_finite())?, mark))
}

/// `1,234,567`, or the Indian `12,34,567`.
fn is_grouped(digits: &str, separator: char) -> bool {
    let Some((rest, last)) = digits.rsplit_once(separator).filter(|(_, last)| last.len() == 3)
    else {
        return false;
    };
    let in_groups_of = |size: usize| {
        let fits = |(at, group): (usize, &str)| {
            are_digits(group)
                && (group.len() == size || at == 0 && (1..size).contains(&group.len()))
        };
        rest.split(separator).enumerate().all(fits)
    };
    are_digits(last)
        && !rest.starts_with('0')
        && (in_groups_of(3) || separator == ',' && in_groups_of(2))
}

pub(crate) fn other_mark(mark: char) -> char {
    if mark == '.' { ',' } else { '.' }
}

pub(crate) fn are_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The value of a code such as `007`, where a number is expected.
pub(crate) fn zero_padded(text: &str) -> Option<f64> {
    text.trim_start_matches(['-', '+'])
        .starts_with('0')
        .then(|| text.parse().ok())?
        .filter(|value: &f64| value.is_finite())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_spellings_need_no_decimal_mark() {
        for (value, spellings) in [
            (
                -1997.55,
                "-1997.55|-1 997.55|-1\u{202f}997,55|(1997.55)|($1,997.55)|$(1,997.55)|−1997.55|-1'997.55|1.997,55-|-1.997,55 €|R$ -1.997,55|-1,99755E+03",
            ),
            (
                1_234_567.0,
                "1,234,567|1.234.567|₹12,34,567|+1234567|1 234 567 zł|1234567.|CHF 1’234’567",
            ),
            (0.125, "0.125|0,125|.125|,125|00.125|1.25e−1|1.250e-1|0.125 %"),
            (15.0, "1.5e1|15"),
            (0.0, "0|$ -|- €"),
        ] {
            for (text, decimal) in spellings.split('|').flat_map(|text| [(text, '.'), (text, ',')])
            {
                assert_eq!(parse(text, decimal).map(|number| number.value), Some(value), "{text}");
            }
        }
    }

    proptest::proptest! {
        #[test]
        fn plain_numbers_have_the_bits_of_the_standard_parser(text in "-?(0|[1-9][0-9]{0,17})(\\.[0-9]{0,18})?(e-?[0-9]{1,2})?") {
            let expected: f64 = text.parse().unwrap();
            assert_eq!(parse(&text, '.').unwrap().value.to_bits(), expected.to_bits());
        }
    }

    #[test]
    fn three_digits_after_a_mark_follow_the_given_mark() {
        let both = |text| ['.', ','].map(|decimal| parse(text, decimal).unwrap().value);
        assert_eq!([both("1.125"), both("($1,125)")], [[1.125, 1125.0], [-1125.0, -1.125]]);
    }

    #[test]
    fn text_with_digits_is_not_a_number() {
        for text in
            "00501|inf|1e999|1,2,3|1.2.3|$|-|2-|(5|--5|1 2|12 34|5 kg|A1|1-2|01.2024|<1.0|5+|1_000|"
                .split('|')
        {
            assert_eq!(parse(text, '.'), None, "{text}");
        }
    }
}
