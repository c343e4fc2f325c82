//! What becomes of each column on its way to a model, as learnt from the training rows. It belongs to
//! the model: whoever asks the model about a row of a file needs it. It is plain JSON, so that other
//! languages can do the same (see `docs/data.md`).

pub(crate) mod encoder;
pub(crate) mod fit;
pub mod scaling;
pub mod target_scaling;
pub(crate) mod vocabulary;

use crate::cell::{Notation, Spelling, as_iso, as_iso_day};
use crate::problem::{Category, Image, Inputs};
use crate::readers::images::picture::{ImageSpec, Tone};
use crate::rows::{Form, ImageSize};
use crate::transform::scaling::Scale;
use serde::{Deserialize, Serialize};

/// The version that this build writes. It reads all earlier ones.
pub const VERSION: u32 = 2;

/// What becomes of a row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Transform {
    /// [`VERSION`].
    pub version: u32,
    /// How cells are written.
    pub notation: Notation,
    /// All columns but the target, in the order of the file.
    pub columns: Vec<Column>,
    /// Steps of an example; 1 for a table.
    pub steps: u32,
    /// How many steps after its last step the target of an example lies.
    pub horizon: u32,
    /// Of a series: the column that orders its steps.
    pub time: Option<String>,
    /// Of a series: the median step of that column, in seconds if it holds dates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<f64>,
    /// The column that tells several series apart.
    pub group: Option<String>,
    /// How image files become bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tone: Option<Tone>,
}

impl Default for Transform {
    /// That of data without columns.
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
        }
    }
}

/// What becomes of a column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// Its place in the file, from 0.
    pub place: usize,
    /// How its cells are written.
    #[serde(default, skip_serializing_if = "Spelling::is_default")]
    pub spelling: Spelling,
    /// What it becomes.
    #[serde(flatten)]
    pub becomes: Becomes,
}

/// What the cells of a column become.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "becomes", rename_all = "lowercase")]
pub enum Becomes {
    /// A scaled number, 0 if it is missing; then, if `gaps`, 1 for a missing cell and 0 for others.
    Number {
        /// How it is scaled.
        scale: Scale,
        /// Whether missing cells are told from others.
        gaps: bool,
    },
    /// As a number, in seconds since 1970; then sine and cosine of its place in each of `cycles`.
    Date {
        /// How the seconds are scaled.
        scale: Scale,
        /// Whether missing cells are told from others.
        gaps: bool,
        /// The cycles that matter.
        cycles: Vec<Cycle>,
    },
    /// The place of its word in `words`, from 1; 0 for what is missing or not among them.
    Category {
        /// The words, the most frequent one first.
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
    /// Nothing.
    Unused {
        /// Why.
        why: String,
    },
}

/// What comes again and again in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cycle {
    /// 365.2425 days.
    Year,
    /// 7 days; a Thursday is its begin, as 1970 began on one.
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

    /// Where a moment lies in it, from 0 to 1.
    pub(crate) fn share(self, moment: f64) -> f64 {
        (moment / self.seconds()).rem_euclid(1.0)
    }
}

impl Column {
    pub(crate) fn is_used(&self) -> bool {
        !matches!(self.becomes, Becomes::Unused { .. })
    }

    pub(crate) fn categories(&self) -> &[String] {
        match &self.becomes {
            Becomes::Category { words } => words,
            _ => &[],
        }
    }
}

impl Transform {
    /// Whether cells and images are read by the rules of version 1.
    pub fn is_legacy(&self) -> bool {
        self.version < 2
    }

    pub(crate) fn image(&self) -> Option<ImageSpec> {
        let tone = (!self.is_legacy()).then(|| self.tone.unwrap_or_default());
        self.columns.iter().find_map(|column| match column.becomes {
            Becomes::Image { size, .. } => Some(ImageSpec { size, tone }),
            _ => None,
        })
    }

    /// The same without the explanations of unused columns, whose wording may change between releases.
    pub fn without_reasons(mut self) -> Self {
        for column in &mut self.columns {
            if let Becomes::Unused { why } = &mut column.becomes {
                why.clear();
            }
        }
        self
    }

    /// How many columns a model sees.
    pub fn inputs_len(&self) -> usize {
        self.columns.iter().filter(|column| column.is_used()).count()
    }

    /// What a model is given.
    pub fn inputs(&self) -> Inputs {
        let mut inputs = Inputs { steps: self.steps, ..Inputs::default() };
        for Column { name, becomes, .. } in &self.columns {
            match becomes {
                Becomes::Number { gaps, .. } => inputs.add_numbers(name, &[], *gaps),
                Becomes::Date { gaps, cycles, .. } => inputs.add_numbers(name, cycles, *gaps),
                Becomes::Category { words } => {
                    let classes = words.len() as u32 + 1;
                    inputs.categories.push(Category { name: name.clone(), classes });
                }
                Becomes::Image { size, mean, deviation } => {
                    let (mean, deviation) = (*mean, *deviation);
                    inputs.image = Some(Image { size: *size, mean, deviation });
                }
                Becomes::Unused { .. } => {}
            }
        }
        inputs
    }
}

impl Inputs {
    fn add_numbers(&mut self, name: &str, cycles: &[Cycle], gaps: bool) {
        self.numbers.push(name.to_owned());
        for cycle in cycles {
            let cycle = format!("{cycle:?}").to_lowercase();
            self.numbers.push(format!("{name} (sine of the {cycle})"));
            self.numbers.push(format!("{name} (cosine of the {cycle})"));
        }
        if gaps {
            self.numbers.push(format!("{name} (missing)"));
        }
    }
}

/// A moment of a column of this form as text tables have it.
pub(crate) fn moment_as_text(form: Form, moment: f64) -> String {
    if form == Form::Day { as_iso_day(moment) } else { as_iso(moment) }
}
