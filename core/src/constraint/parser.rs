//! A recursive-descent parser for constraints, with one method for each precedence level.

use super::{Aggregate, Comparison, Expression, ParseConstraintError, Predicate};
use crate::value::Value;

/// The parser's state: the remaining input.
pub(super) struct Parser<'a> {
    rest: &'a str,
    /// The number of open brackets.
    depth: u32,
}

/// Limits nesting, because backtracking may parse the contents of a bracket twice.
const DEPTH_MAX: u32 = 8;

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

const AGGREGATES: [(&str, Aggregate); 4] = [
    ("len", Aggregate::Length),
    ("sum", Aggregate::Sum),
    ("min", Aggregate::Least),
    ("max", Aggregate::Greatest),
];

impl<'a> Parser<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text.trim(), depth: 0 }
    }

    /// Parses the whole input.
    pub(super) fn parse(mut self) -> Result<Predicate, ParseConstraintError> {
        let test = self.disjunction()?;
        if self.rest.is_empty() { Ok(test) } else { self.syntax_error("and, or, or the end") }
    }

    fn disjunction(&mut self) -> Result<Predicate, ParseConstraintError> {
        let mut tests = vec![self.conjunction()?];
        while self.consume_keyword("or") {
            tests.push(self.conjunction()?);
        }
        Ok(if tests.len() == 1 { tests.remove(0) } else { Predicate::Any(tests) })
    }

    fn conjunction(&mut self) -> Result<Predicate, ParseConstraintError> {
        let mut tests = vec![self.predicate()?];
        while self.consume_keyword("and") {
            tests.push(self.predicate()?);
        }
        Ok(if tests.len() == 1 { tests.remove(0) } else { Predicate::All(tests) })
    }

    /// A comparison, or a bracketed predicate. A bracket may also start an arithmetic expression.
    fn predicate(&mut self) -> Result<Predicate, ParseConstraintError> {
        let start = self.rest;
        if !self.consume("(") {
            return self.comparison();
        }
        let bracketed = self.bracketed(Self::disjunction);
        if bracketed.is_ok() {
            return bracketed;
        }
        self.rest = start;
        // If both parses fail, the error that got further is more informative.
        let remaining = |result: &Result<Predicate, ParseConstraintError>| {
            result.as_ref().err().map(|error| error.found.len())
        };
        let single = self.comparison();
        if remaining(&single) > remaining(&bracketed) { bracketed } else { single }
    }

    fn comparison(&mut self) -> Result<Predicate, ParseConstraintError> {
        let left = self.sum()?;
        let operator = COMPARISONS.iter().find(|(sign, _)| self.rest.starts_with(sign));
        let Some((sign, comparison)) = operator else {
            return self.syntax_error("a comparison such as <=");
        };
        self.consume(sign);
        Ok(Predicate::Compare(left, *comparison, self.sum()?))
    }

    fn sum(&mut self) -> Result<Expression, ParseConstraintError> {
        let mut sum = self.product()?;
        loop {
            let join = if self.consume("+") {
                Expression::Sum
            } else if self.consume("-") {
                Expression::Difference
            } else {
                return Ok(sum);
            };
            sum = join(Box::new(sum), Box::new(self.product()?));
        }
    }

    fn product(&mut self) -> Result<Expression, ParseConstraintError> {
        let mut product = self.factor()?;
        loop {
            let join = if self.consume("*") {
                Expression::Product
            } else if self.consume("/") {
                Expression::Quotient
            } else {
                return Ok(product);
            };
            product = join(Box::new(product), Box::new(self.factor()?));
        }
    }

    fn factor(&mut self) -> Result<Expression, ParseConstraintError> {
        if self.consume("-") {
            let zero = Expression::Constant(Value::Int(0));
            return Ok(Expression::Difference(Box::new(zero), Box::new(self.factor()?)));
        }
        if self.consume("(") {
            return self.bracketed(Self::sum);
        }
        match self.rest.chars().next() {
            Some(quote @ ('"' | '\'')) => self.string(quote),
            Some(first) if first.is_ascii_digit() || first == '.' => self.number(),
            Some(first) if is_identifier_start(first) => self.identifier(),
            _ => self.syntax_error("a name, a number or a string"),
        }
    }

    fn string(&mut self, quote: char) -> Result<Expression, ParseConstraintError> {
        let Some((text, rest)) = self.rest[1..].split_once(quote) else {
            return self.syntax_error("a string with a closing quote");
        };
        let text = Expression::Constant(text.into());
        self.rest = rest.trim_start();
        Ok(text)
    }

    fn number(&mut self) -> Result<Expression, ParseConstraintError> {
        let mut previous = ' ';
        let end = self.rest.find(|character: char| {
            let sign = matches!(character, '+' | '-') && matches!(previous, 'e' | 'E');
            previous = character;
            !(character.is_ascii_alphanumeric() || character == '.' || character == '_' || sign)
        });
        let (digits, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        let digits = digits.replace('_', "");
        let integer = digits.parse::<i64>().map(Value::Int).ok();
        let number = digits.parse::<f64>().ok().filter(|number| number.is_finite());
        let Some(value) = integer.or(number.map(Value::Float)) else {
            return self.syntax_error("a number");
        };
        self.rest = rest.trim_start();
        Ok(Expression::Constant(value))
    }

    fn identifier(&mut self) -> Result<Expression, ParseConstraintError> {
        let start = self.rest;
        let word = self.peek_word();
        self.rest = self.rest[word.len()..].trim_start();
        if !self.rest.starts_with('(') {
            return Ok(match word {
                "true" => Expression::Constant(Value::Bool(true)),
                "false" => Expression::Constant(Value::Bool(false)),
                _ => Expression::Name(word.to_owned()),
            });
        }
        let Some((_, summary)) = AGGREGATES.iter().find(|(name, _)| *name == word) else {
            self.rest = start;
            return self.syntax_error("len, sum, min or max");
        };
        self.consume("(");
        Ok(Expression::Of(*summary, Box::new(self.bracketed(Self::sum)?)))
    }

    /// Parses the contents of a bracket that was just opened, and the closing bracket.
    fn bracketed<T>(
        &mut self,
        read: impl Fn(&mut Self) -> Result<T, ParseConstraintError>,
    ) -> Result<T, ParseConstraintError> {
        if self.depth >= DEPTH_MAX {
            return self.syntax_error("at most eight nested brackets");
        }
        self.depth += 1;
        let inner = read(self);
        self.depth -= 1;
        let inner = inner?;
        if self.consume(")") { Ok(inner) } else { self.syntax_error(")") }
    }

    /// The next word, without consuming it.
    fn peek_word(&self) -> &'a str {
        let is_end =
            |character: char| !(is_identifier_start(character) || character.is_ascii_digit());
        &self.rest[..self.rest.find(is_end).unwrap_or(self.rest.len())]
    }

    fn consume_keyword(&mut self, word: &str) -> bool {
        self.peek_word() == word && self.consume(word)
    }

    fn consume(&mut self, token: &str) -> bool {
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.map_or(self.rest, str::trim_start);
        rest.is_some()
    }

    fn syntax_error<T>(&self, expected: &'static str) -> Result<T, ParseConstraintError> {
        Err(ParseConstraintError { expected, found: self.rest.to_owned() })
    }
}

fn is_identifier_start(character: char) -> bool {
    character.is_alphabetic() || character == '_'
}
