//! Orders function bodies so that similar ones are close together: gzip finds repetitions only within 32 kB.

use std::collections::VecDeque;

/// Functions are compared by their substrings of these lengths.
const NGRAM_BYTES: [usize; 2] = [4, 8];
/// Substrings shared by more functions than this are ignored: they occur in every window anyway.
const MAX_FUNCTIONS_PER_NGRAM: usize = 300;
/// Somewhat less than gzip's window, because near matches take fewer bits.
const WINDOW_BYTES: usize = 31_000;

/// Returns the indexes of `bodies`, greedily ordered by similarity.
pub fn order(bodies: &[Vec<u8>]) -> Vec<usize> {
    let (mut window, mut order) = (Window::new(bodies), Vec::new());
    while let Some(next) = window.most_similar() {
        window.push(next);
        order.push(next);
    }
    order
}

/// A substring that several functions share.
struct Ngram {
    functions: Vec<usize>,
    /// The number of `functions` that are in the window.
    count_in_window: usize,
    weight: i64,
}

/// The functions that were placed last, and how much each other function resembles them.
struct Window {
    ngrams: Vec<Ngram>,
    /// The indexes in `ngrams` of each function's n-grams.
    ngrams_of: Vec<Vec<usize>>,
    lengths: Vec<usize>,
    /// For each function, the total weight of its n-grams that are in the window.
    scores: Vec<i64>,
    /// For each function, the total weight of all its n-grams.
    max_scores: Vec<i64>,
    unplaced: Vec<usize>,
    placed: VecDeque<usize>,
    bytes: usize,
}

impl Window {
    fn new(bodies: &[Vec<u8>]) -> Self {
        let mut occurrences = Vec::new();
        for (function, body) in bodies.iter().enumerate() {
            let ngrams = NGRAM_BYTES.iter().flat_map(|&len| body.windows(len));
            occurrences.extend(ngrams.map(|gram| (gram, function)));
        }
        occurrences.sort_unstable();
        occurrences.dedup();
        let (mut ngrams, mut ngrams_of) = (Vec::new(), vec![Vec::new(); bodies.len()]);
        let mut max_scores = vec![1; bodies.len()];
        let groups = occurrences.chunk_by(|a, b| a.0 == b.0);
        for group in groups.filter(|group| (2..=MAX_FUNCTIONS_PER_NGRAM).contains(&group.len())) {
            let functions: Vec<_> = group.iter().map(|&(_, function)| function).collect();
            // Rare substrings weigh more, because they have fewer other chances of a match.
            let weight = (1_000_000_000_000 / functions.len() as i64).isqrt().isqrt();
            for &function in &functions {
                max_scores[function] += weight;
                ngrams_of[function].push(ngrams.len());
            }
            ngrams.push(Ngram {
                functions,
                count_in_window: 0,
                weight,
            });
        }
        Self {
            ngrams,
            ngrams_of,
            lengths: bodies.iter().map(|body| body.len()).collect(),
            scores: vec![0; bodies.len()],
            max_scores,
            unplaced: (0..bodies.len()).collect(),
            placed: VecDeque::new(),
            bytes: 0,
        }
    }

    /// The unplaced function that is closest to its highest possible score.
    fn most_similar(&self) -> Option<usize> {
        let scaled = |function: usize, other: usize| self.scores[function] * self.max_scores[other];
        let unplaced = self.unplaced.iter().copied();
        unplaced.max_by(|&a, &b| scaled(a, b).cmp(&scaled(b, a)))
    }

    fn push(&mut self, function: usize) {
        self.unplaced.retain(|&other| other != function);
        while self.bytes + self.lengths[function] > WINDOW_BYTES
            && let Some(oldest) = self.placed.pop_front()
        {
            self.bytes -= self.lengths[oldest];
            self.update_scores(oldest, -1);
        }
        self.placed.push_back(function);
        self.bytes += self.lengths[function];
        self.update_scores(function, 1);
    }

    /// Updates the scores for a function that enters the window (1) or leaves it (-1).
    fn update_scores(&mut self, function: usize, change: isize) {
        for &gram in &self.ngrams_of[function] {
            let gram = &mut self.ngrams[gram];
            let before = gram.count_in_window;
            gram.count_in_window = before.wrapping_add_signed(change);
            if before == 0 || gram.count_in_window == 0 {
                for &sharer in &gram.functions {
                    self.scores[sharer] += gram.weight * change as i64;
                }
            }
        }
    }
}
