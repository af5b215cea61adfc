//! MySQL's binary JSON: conversion to text, and application of the diffs that partial updates log.

mod binary;
mod difference;
mod document;
mod text;

pub(crate) use binary::to_text;
pub(crate) use difference::apply;
pub(crate) use document::JsonDocument;
