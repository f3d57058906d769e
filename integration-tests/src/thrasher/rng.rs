//! A random number generator whose sequence for a seed is stable across versions.

/// The SplitMix64 generator.
#[derive(Debug, Clone)]
pub struct ThrasherRng(u64);

impl ThrasherRng {
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Derives an independent generator, for example for one worker.
    pub fn child(&self, index: u64) -> Self {
        let mut child = Self(self.0 ^ index.wrapping_mul(0xd134_2543_de82_ef95));
        child.next();
        child
    }

    #[expect(clippy::should_implement_trait, reason = "the sequence is infinite")]
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number in `0..bound`.
    pub fn roll(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "the range is empty");
        self.next() % bound
    }

    /// Returns a number in `min..=max`.
    pub fn between(&mut self, min: u64, max: u64) -> u64 {
        min + self.roll(max - min + 1)
    }

    /// Returns a random element, or `None` if `items` is empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        if items.is_empty() { None } else { items.get(self.roll(items.len() as u64) as usize) }
    }
}
