//! The entry points of the fuzz targets. See `README.md` for how to run them.

pub mod entries;
