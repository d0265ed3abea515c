//! Circular doubly linked lists of numbered items. Removals can be undone in reverse order ("dancing links").

pub(super) struct Links {
    next: Vec<u32>,
    prev: Vec<u32>,
}

impl Links {
    /// Creates the items `0..count`, each in a list of its own.
    pub(super) fn new(count: usize) -> Self {
        let self_links: Vec<u32> = (0..count as u32).collect();
        Self {
            next: self_links.clone(),
            prev: self_links,
        }
    }

    pub(super) fn next(&self, item: u32) -> u32 {
        self.next[item as usize]
    }

    /// Appends an unlinked item to the list that starts at `head`.
    pub(super) fn push(&mut self, head: u32, item: u32) {
        let last = self.prev[head as usize];
        self.next[item as usize] = head;
        self.prev[item as usize] = last;
        self.restore(item);
    }

    pub(super) fn remove(&mut self, item: u32) {
        let (next, prev) = (self.next[item as usize], self.prev[item as usize]);
        self.next[prev as usize] = next;
        self.prev[next as usize] = prev;
    }

    /// Relinks the most recently removed item.
    pub(super) fn restore(&mut self, item: u32) {
        let (next, prev) = (self.next[item as usize], self.prev[item as usize]);
        self.next[prev as usize] = item;
        self.prev[next as usize] = item;
    }
}
