//! Limits that scale with the size of the machine.

/// Returns half the number of available cores, clamped to `2..=max`.
pub(crate) fn threads(max: usize) -> usize {
    std::thread::available_parallelism().map_or(0, |cores| cores.get() / 2).clamp(2, max)
}
