//! Runs whole searches with the adaptive samplers.

#![cfg(test)]

mod learning;
mod promotion;
mod robustness;
mod time_left;
