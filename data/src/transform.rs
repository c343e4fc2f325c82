//! The preprocessing of each column, fitted on the training rows. It belongs to the model, since
//! every prediction from a file needs it. It is plain JSON, so that other languages can apply it
//! (see `docs/data.md`).

pub(crate) mod encoder;
pub(crate) mod fit;
pub(crate) mod rules;
pub mod scaling;
pub mod target_scaling;
pub(crate) mod vocabulary;

use crate::cell::{Notation, Spelling, as_iso, as_iso_day};
use crate::problem::{Category, Image, Inputs};
use crate::readers::images::codec::{ImageSpec, Tone};
use crate::readers::list_length::parse_feature_name;
use crate::rows::{ImageSize, StorageType};
use crate::transform::rules::Rule;
use crate::transform::scaling::Scale;
use serde::{Deserialize, Serialize};

/// The version that this build writes. It reads all earlier ones.
pub const VERSION: u32 = 3;

/// The fitted preprocessing that turns a row into model inputs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Transform {
    /// [`VERSION`].
    pub version: u32,
    pub notation: Notation,
    /// All columns but the target, in the order of the file.
    pub columns: Vec<Column>,
    /// Steps of an example; 1 for a table.
    pub steps: u32,
    /// The forecast horizon: how many steps after an example's last step its target lies.
    pub horizon: u32,
    /// For a time series: the column that orders its steps.
    pub time: Option<String>,
    /// For a time series: the median step of that column, in seconds if it holds dates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<f64>,
    /// The column that identifies each of several series.
    pub group: Option<String>,
    /// How image files become bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tone: Option<Tone>,
    /// The parsing settings of the target column.
    #[serde(default, skip_serializing_if = "Spelling::is_default")]
    pub target_spelling: Spelling,
}

impl Default for Transform {
    /// The transform of data without columns.
    fn default() -> Self {
        Self {
            version: VERSION,
            notation: Notation::default(),
            columns: Vec::new(),
            steps: 1,
            horizon: 0,
            time: None,
            step: None,
            group: None,
            tone: None,
            target_spelling: Spelling::default(),
        }
    }
}

/// The preprocessing of one column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    /// Its index in the file.
    pub place: usize,
    /// Its parsing settings.
    #[serde(default, skip_serializing_if = "Spelling::is_default")]
    pub spelling: Spelling,
    /// The smallest and largest value of a numeric column in the training rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range: Option<[f64; 2]>,
    /// How it is encoded.
    #[serde(flatten)]
    pub becomes: ColumnEncoding,
}

/// How the cells of a column are encoded as model inputs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "becomes", rename_all = "lowercase")]
pub enum ColumnEncoding {
    /// A scaled number, imputed as 0 if missing. If `gaps` is set, a missing indicator follows.
    Number {
        scale: Scale,
        /// Whether there is a missing indicator.
        gaps: bool,
    },
    /// Scaled seconds since 1970, then the sine and cosine of the phase in each of `cycles`.
    Date {
        scale: Scale,
        /// Whether there is a missing indicator.
        gaps: bool,
        /// The cycles that the training dates cover.
        cycles: Vec<Cycle>,
    },
    /// The position of its value in `words`, from 1; 0 for a missing or unknown value.
    Category {
        /// The vocabulary, most frequent category first.
        words: Vec<String>,
    },
    /// The bytes of the image.
    Image {
        /// The size of all images.
        size: ImageSize,
        /// The mean of their bytes.
        mean: f32,
        /// Their standard deviation, above 0.
        deviation: f32,
    },
    /// Excluded from the inputs.
    Unused {
        /// The reason.
        why: String,
    },
}

/// A period for the cyclical encoding of dates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cycle {
    /// 365.2425 days.
    Year,
    /// 7 days, starting on Thursday, as 1970 did.
    Week,
    /// 86,400 seconds.
    Day,
}

impl Cycle {
    /// All of them, from the longest to the shortest.
    pub const ALL: [Cycle; 3] = [Cycle::Year, Cycle::Week, Cycle::Day];

    /// Its length in seconds.
    pub fn seconds(self) -> f64 {
        match self {
            Cycle::Year => 365.2425 * 86_400.0,
            Cycle::Week => 7.0 * 86_400.0,
            Cycle::Day => 86_400.0,
        }
    }

    /// The phase of a timestamp in this cycle, from 0 to 1.
    pub(crate) fn phase(self, timestamp: f64) -> f64 {
        (timestamp / self.seconds()).rem_euclid(1.0)
    }
}

impl Column {
    pub(crate) fn is_used(&self) -> bool {
        !matches!(self.becomes, ColumnEncoding::Unused { .. })
    }

    pub(crate) fn categories(&self) -> &[String] {
        match &self.becomes {
            ColumnEncoding::Category { words } => words,
            _ => &[],
        }
    }
}

impl Transform {
    /// Whether some of its columns come from a list or vector.
    pub fn has_list_features(&self) -> bool {
        self.columns.iter().any(|column| parse_feature_name(&column.name).is_some())
    }

    pub(crate) fn image(&self) -> Option<ImageSpec> {
        let tone = self.rules().has(Rule::ImageTone).then(|| self.tone.unwrap_or_default());
        self.columns.iter().find_map(|column| match column.becomes {
            ColumnEncoding::Image { size, .. } => Some(ImageSpec { size, tone }),
            _ => None,
        })
    }

    /// The same without the explanations of unused columns, whose wording may change between releases.
    pub fn without_reasons(mut self) -> Self {
        for column in &mut self.columns {
            if let ColumnEncoding::Unused { why: reason } = &mut column.becomes {
                reason.clear();
            }
        }
        self
    }

    /// The number of columns that a model uses.
    pub fn inputs_len(&self) -> usize {
        self.columns.iter().filter(|column| column.is_used()).count()
    }

    /// The model's inputs.
    pub fn inputs(&self) -> Inputs {
        let mut inputs = Inputs { steps: self.steps, ..Inputs::default() };
        for Column { name, becomes: encoding, .. } in &self.columns {
            match encoding {
                ColumnEncoding::Number { gaps: has_missing, .. } => {
                    inputs.add_numbers(name, &[], *has_missing)
                }
                ColumnEncoding::Date { gaps: has_missing, cycles, .. } => {
                    inputs.add_numbers(name, cycles, *has_missing)
                }
                ColumnEncoding::Category { words } => {
                    let classes = words.len() as u32 + 1;
                    inputs.categories.push(Category { name: name.clone(), classes });
                }
                ColumnEncoding::Image { size, mean, deviation } => {
                    let mean = *mean;
                    let deviation = *deviation;
                    inputs.image = Some(Image { size: *size, mean, deviation });
                }
                ColumnEncoding::Unused { .. } => {}
            }
        }
        inputs
    }
}

impl Transform {
    /// Each used column's name, and the positions of its inputs in a step.
    pub fn column_inputs(&self) -> Vec<(&str, ColumnInputs)> {
        let mut numbers = 0;
        let mut categories = 0;
        let mut all = Vec::new();
        for Column { name, becomes, .. } in &self.columns {
            let width = encoder::numeric_width(becomes);
            if width > 0 {
                all.push((&**name, ColumnInputs::Numbers(numbers..numbers + width)));
                numbers += width;
            } else if matches!(becomes, ColumnEncoding::Category { .. }) {
                all.push((&**name, ColumnInputs::Category(categories)));
                categories += 1;
            }
        }
        all
    }
}

/// The positions of a column's inputs among those of their type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnInputs {
    Numbers(std::ops::Range<usize>),
    Category(usize),
}

impl Inputs {
    fn add_numbers(&mut self, name: &str, cycles: &[Cycle], has_missing: bool) {
        self.numbers.push(name.to_owned());
        for cycle in cycles {
            let cycle = format!("{cycle:?}").to_lowercase();
            self.numbers.push(format!("{name} (sine of the {cycle})"));
            self.numbers.push(format!("{name} (cosine of the {cycle})"));
        }
        if has_missing {
            self.numbers.push(format!("{name} (missing)"));
        }
    }
}

/// Formats a timestamp of a column of this type as a text table would have it.
pub(crate) fn format_timestamp(form: StorageType, timestamp: f64) -> String {
    if form == StorageType::Day { as_iso_day(timestamp) } else { as_iso(timestamp) }
}
