//! Output warping for the Gaussian process.

/// log(1 + strength · output), with a strength that is fitted together with the GP (cf. Snelson
/// et al., "Warped Gaussian processes", 2003).
#[derive(Debug, Clone, Copy)]
pub(super) struct Warp {
    strength: f64,
}

impl Warp {
    pub(super) fn new(log_strength: f64) -> Self {
        Self { strength: libm::exp(log_strength) }
    }

    pub(super) fn strength(self) -> f64 {
        self.strength
    }

    /// The inverse of [`Warp::apply`].
    pub(super) fn invert(self, warped: f64) -> f64 {
        libm::expm1(warped) / self.strength
    }

    pub(super) fn apply(self, output: f64) -> f64 {
        libm::log1p(self.strength * output)
    }

    /// The derivative of the warped output with respect to the log strength.
    pub(super) fn d_log_strength(self, output: f64) -> f64 {
        self.strength * output / (1.0 + self.strength * output)
    }

    /// The log Jacobian of the warp, and its derivative with respect to the log strength.
    pub(super) fn log_jacobian(self, output: f64) -> (f64, f64) {
        let grown = 1.0 + self.strength * output;
        (libm::log(self.strength) - libm::log(grown), 1.0 / grown)
    }
}
