//! Limits that follow the size of the machine.

/// Returns a number of threads: half of the cores that this process may use, but at least two and at most `most`.
pub(crate) fn threads(most: usize) -> usize {
    std::thread::available_parallelism().map_or(0, |cores| cores.get() / 2).clamp(2, most)
}
