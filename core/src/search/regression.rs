//! Linear models over the unit cube, of what a configuration costs and whether it fails. Time and
//! memory are roughly products of sizes, which are mostly searched on a log scale.

use super::linear::{LowerTriangular, add_scaled, dot};
use crate::space::{Point, Space};

/// A parameter with more categories is left out.
const CATEGORIES_MAX: u64 = 16;
const NEWTON_STEPS: usize = 8;
/// The ridge penalty of least squares.
const RIDGE: f64 = 0.1;
/// That of logistic regression, which is low since a limit on memory is sharp.
const LOGISTIC_RIDGE: f64 = 0.02;
/// The largest loss of a useful classifier, relative to that of a constant.
const UNEXPLAINED_MAX: f64 = 0.6;

/// An input of the model: a centred coordinate, or whether it is in one of several equal cells.
#[derive(Debug, Clone, Copy)]
enum Input {
    Ordered(usize),
    Category { axis: usize, cell: u64, cells: u64 },
    Intercept,
}

#[derive(Debug, Clone)]
pub(crate) struct LinearModel {
    inputs: Vec<Input>,
    weights: Vec<f64>,
}

impl LinearModel {
    /// Ridge regression.
    pub(crate) fn least_squares(space: &Space, rows: &[(Point, f64)]) -> Option<Self> {
        Self::fit(Self::inputs(space), rows, (RIDGE, 1), |output| (output, 1.0))
    }

    /// Logistic regression of labels 0 and 1. `None` unless it explains much of their entropy, as it
    /// does not for random ones.
    pub(crate) fn log_odds(space: &Space, rows: &[(Point, f64)]) -> Option<Self> {
        let rate = rows.iter().map(|row| row.1).sum::<f64>() / rows.len().max(1) as f64;
        if rate == 0.0 || rate == 1.0 {
            return None;
        }
        let sigmoid = |output: f64| 1.0 / (1.0 + libm::exp(-output));
        let link = |output: f64| (sigmoid(output), sigmoid(output) * sigmoid(-output));
        let model = Self::fit(Self::inputs(space), rows, (LOGISTIC_RIDGE, NEWTON_STEPS), link)?;
        let loss = |predict: &dyn Fn(&Point) -> f64| -> f64 {
            rows.iter().map(|(point, label)| -libm::log((1.0 - label - predict(point)).abs())).sum()
        };
        (loss(&|point| sigmoid(model.at(point))) < UNEXPLAINED_MAX * loss(&|_| rate))
            .then_some(model)
    }

    fn inputs(space: &Space) -> Vec<Input> {
        let mut inputs = vec![Input::Intercept];
        for (axis, domain) in space.domains.values().enumerate() {
            match domain.values_len().filter(|_| !domain.is_ordered()) {
                None => inputs.push(Input::Ordered(axis)),
                Some(cells @ ..=CATEGORIES_MAX) => {
                    inputs.extend((0..cells).map(|cell| Input::Category { axis, cell, cells }));
                }
                Some(_) => {}
            }
        }
        inputs
    }

    /// Newton's method. `link` gives the prediction for an output, and its derivative.
    fn fit(
        inputs: Vec<Input>,
        rows: &[(Point, f64)],
        (ridge, steps): (f64, usize),
        link: impl Fn(f64) -> (f64, f64),
    ) -> Option<Self> {
        let mut ridges = vec![ridge; inputs.len()];
        ridges[0] = 0.0;
        let mut model = Self { weights: vec![0.0; inputs.len()], inputs };
        let rows: Vec<_> =
            rows.iter().map(|(point, label)| (model.features(point), label)).collect();
        for _ in 0..steps {
            let mut hessian = LowerTriangular::diagonal_of(&ridges);
            let mut gradient: Vec<f64> =
                ridges.iter().zip(&model.weights).map(|(a, b)| a * b).collect();
            for (features, label) in &rows {
                let (predicted, derivative) = link(dot(features, &model.weights));
                hessian.add_outer_product(derivative, features);
                add_scaled(&mut gradient, predicted - **label, features);
            }
            let factor = hessian.cholesky()?;
            add_scaled(&mut model.weights, -1.0, &factor.solve_transposed(factor.solve(&gradient)));
        }
        Some(model)
    }

    fn features(&self, point: &[f64]) -> Vec<f64> {
        let feature = |input: &Input| match *input {
            Input::Intercept => 1.0,
            Input::Ordered(axis) | Input::Category { axis, .. } if point[axis].is_nan() => 0.0,
            Input::Ordered(axis) => point[axis] - 0.5,
            Input::Category { axis, cell, cells } => {
                f64::from((point[axis] * cells as f64) as u64 == cell)
            }
        };
        self.inputs.iter().map(feature).collect()
    }

    pub(crate) fn at(&self, point: &[f64]) -> f64 {
        dot(&self.features(point), &self.weights)
    }

    /// The model without its intercept, times `factor`.
    pub(crate) fn relative(mut self, factor: f64) -> Self {
        self.weights.iter_mut().for_each(|weight| *weight *= factor);
        self.weights[0] = 0.0;
        self
    }

    pub(super) fn add_gradient(&self, gradient: &mut [f64]) {
        for (input, weight) in self.inputs.iter().zip(&self.weights) {
            if let Input::Ordered(axis) = input {
                gradient[*axis] += weight;
            }
        }
    }
}
