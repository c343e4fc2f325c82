//! A recursive-descent parser for constraints, with one method for each precedence level.

use super::{Comparison, NoConstraint, Summary, Term, Test};
use crate::value::Value;

/// The parser's state: the remaining input.
pub(super) struct Reader<'a> {
    rest: &'a str,
    /// The number of open brackets.
    open: u32,
}

/// Limits nesting, because backtracking may parse the contents of a bracket twice.
const OPEN_MAX: u32 = 8;

/// Longer operators come before their prefixes.
const COMPARISONS: [(&str, Comparison); 7] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::Different),
    ("<=", Comparison::AtMost),
    (">=", Comparison::AtLeast),
    ("=", Comparison::Equal),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

const SUMMARIES: [(&str, Summary); 4] = [
    ("len", Summary::Length),
    ("sum", Summary::Sum),
    ("min", Summary::Least),
    ("max", Summary::Greatest),
];

impl<'a> Reader<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text.trim(), open: 0 }
    }

    /// Parses the whole input.
    pub(super) fn read(mut self) -> Result<Test, NoConstraint> {
        let test = self.any()?;
        if self.rest.is_empty() { Ok(test) } else { self.refuse("and, or, or the end") }
    }

    fn any(&mut self) -> Result<Test, NoConstraint> {
        let mut tests = vec![self.all()?];
        while self.takes_word("or") {
            tests.push(self.all()?);
        }
        Ok(if tests.len() == 1 { tests.remove(0) } else { Test::Any(tests) })
    }

    fn all(&mut self) -> Result<Test, NoConstraint> {
        let mut tests = vec![self.test()?];
        while self.takes_word("and") {
            tests.push(self.test()?);
        }
        Ok(if tests.len() == 1 { tests.remove(0) } else { Test::All(tests) })
    }

    /// A comparison, or a bracketed predicate. A bracket may also start an arithmetic expression.
    fn test(&mut self) -> Result<Test, NoConstraint> {
        let start = self.rest;
        if !self.takes("(") {
            return self.comparison();
        }
        let several = self.inside(Self::any);
        if several.is_ok() {
            return several;
        }
        self.rest = start;
        // If both parses fail, the error that got further is more informative.
        let left =
            |found: &Result<Test, NoConstraint>| found.as_ref().err().map(|it| it.found.len());
        let single = self.comparison();
        if left(&single) > left(&several) { several } else { single }
    }

    fn comparison(&mut self) -> Result<Test, NoConstraint> {
        let left = self.sum()?;
        let found = COMPARISONS.iter().find(|(sign, _)| self.rest.starts_with(sign));
        let Some((sign, comparison)) = found else {
            return self.refuse("a comparison such as <=");
        };
        self.takes(sign);
        Ok(Test::Compare(left, *comparison, self.sum()?))
    }

    fn sum(&mut self) -> Result<Term, NoConstraint> {
        let mut sum = self.product()?;
        loop {
            let join = if self.takes("+") {
                Term::Sum
            } else if self.takes("-") {
                Term::Difference
            } else {
                return Ok(sum);
            };
            sum = join(Box::new(sum), Box::new(self.product()?));
        }
    }

    fn product(&mut self) -> Result<Term, NoConstraint> {
        let mut product = self.factor()?;
        loop {
            let join = if self.takes("*") {
                Term::Product
            } else if self.takes("/") {
                Term::Quotient
            } else {
                return Ok(product);
            };
            product = join(Box::new(product), Box::new(self.factor()?));
        }
    }

    fn factor(&mut self) -> Result<Term, NoConstraint> {
        if self.takes("-") {
            let zero = Term::Constant(Value::Int(0));
            return Ok(Term::Difference(Box::new(zero), Box::new(self.factor()?)));
        }
        if self.takes("(") {
            return self.inside(Self::sum);
        }
        match self.rest.chars().next() {
            Some(quote @ ('"' | '\'')) => self.text(quote),
            Some(first) if first.is_ascii_digit() || first == '.' => self.number(),
            Some(first) if is_letter(first) => self.name(),
            _ => self.refuse("a name, a number or a string"),
        }
    }

    fn text(&mut self, quote: char) -> Result<Term, NoConstraint> {
        let Some((text, rest)) = self.rest[1..].split_once(quote) else {
            return self.refuse("a string with a closing quote");
        };
        let text = Term::Constant(text.into());
        self.rest = rest.trim_start();
        Ok(text)
    }

    fn number(&mut self) -> Result<Term, NoConstraint> {
        let mut before = ' ';
        let end = self.rest.find(|letter: char| {
            let sign = matches!(letter, '+' | '-') && matches!(before, 'e' | 'E');
            before = letter;
            !(letter.is_ascii_alphanumeric() || letter == '.' || letter == '_' || sign)
        });
        let (digits, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        let digits = digits.replace('_', "");
        let whole = digits.parse::<i64>().map(Value::Int).ok();
        let number = digits.parse::<f64>().ok().filter(|number| number.is_finite());
        let Some(value) = whole.or(number.map(Value::Float)) else {
            return self.refuse("a number");
        };
        self.rest = rest.trim_start();
        Ok(Term::Constant(value))
    }

    fn name(&mut self) -> Result<Term, NoConstraint> {
        let start = self.rest;
        let word = self.word();
        self.rest = self.rest[word.len()..].trim_start();
        if !self.rest.starts_with('(') {
            return Ok(match word {
                "true" => Term::Constant(Value::Bool(true)),
                "false" => Term::Constant(Value::Bool(false)),
                _ => Term::Name(word.to_owned()),
            });
        }
        let Some((_, summary)) = SUMMARIES.iter().find(|(name, _)| *name == word) else {
            self.rest = start;
            return self.refuse("len, sum, min or max");
        };
        self.takes("(");
        Ok(Term::Of(*summary, Box::new(self.inside(Self::sum)?)))
    }

    /// Parses the contents of a bracket that was just opened, and the closing bracket.
    fn inside<T>(
        &mut self,
        read: impl Fn(&mut Self) -> Result<T, NoConstraint>,
    ) -> Result<T, NoConstraint> {
        if self.open >= OPEN_MAX {
            return self.refuse("at most eight nested brackets");
        }
        self.open += 1;
        let inner = read(self);
        self.open -= 1;
        let inner = inner?;
        if self.takes(")") { Ok(inner) } else { self.refuse(")") }
    }

    /// The next word, without consuming it.
    fn word(&self) -> &'a str {
        let is_end = |letter: char| !(is_letter(letter) || letter.is_ascii_digit());
        &self.rest[..self.rest.find(is_end).unwrap_or(self.rest.len())]
    }

    fn takes_word(&mut self, word: &str) -> bool {
        self.word() == word && self.takes(word)
    }

    fn takes(&mut self, sign: &str) -> bool {
        let rest = self.rest.strip_prefix(sign);
        self.rest = rest.map_or(self.rest, str::trim_start);
        rest.is_some()
    }

    fn refuse<T>(&self, expected: &'static str) -> Result<T, NoConstraint> {
        Err(NoConstraint { expected, found: self.rest.to_owned() })
    }
}

fn is_letter(letter: char) -> bool {
    letter.is_alphabetic() || letter == '_'
}
