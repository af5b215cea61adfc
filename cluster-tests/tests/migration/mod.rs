//! Whole migrations, scripted and random.

mod differential;
mod life;
mod migrate;
mod production;
