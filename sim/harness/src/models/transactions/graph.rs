//! The shortest cycle of a directed graph. Only edges with a label count for its length.

use std::collections::VecDeque;

/// Once there is a cycle, the search for a shorter one follows at most so many edges.
const STEPS_MAX: usize = 10_000_000;
const NONE: usize = usize::MAX;

/// From, to, and the label.
type Edge<L> = (usize, usize, Option<L>);

pub(super) struct Graph<L> {
    edges: Vec<Edge<L>>,
    /// The place of the first edge from each vertex, and then the number of edges.
    firsts: Vec<usize>,
}

impl<L: Copy> Graph<L> {
    pub(super) fn new(vertices: usize, mut edges: Vec<Edge<L>>) -> Self {
        edges.sort_by_key(|edge| edge.0);
        let mut firsts = vec![0; vertices + 1];
        edges.iter().for_each(|edge| firsts[edge.0 + 1] += 1);
        (0..vertices).for_each(|vertex| firsts[vertex + 1] += firsts[vertex]);
        Self { edges, firsts }
    }

    /// The labels along it. This searches breadth first from each vertex, among the higher ones.
    pub(super) fn shortest_cycle(&self) -> Option<Vec<L>> {
        let (components, mut best, mut steps) = (self.components(), None::<Vec<L>>, 0);
        // For each vertex, the search that has last reached it, and by which edge.
        let (mut reached, mut waiting) = (vec![(NONE, NONE); components.len()], VecDeque::new());
        for start in 0..components.len() {
            let (mut vertex, mut length) = (start, 0);
            waiting.clear();
            while best.as_ref().is_none_or(|best| length < best.len() && steps < STEPS_MAX) {
                if reached[start].0 == start {
                    best = Some(self.labels_around(start, &reached));
                    break;
                }
                let outgoing = self.firsts[vertex]..self.firsts[vertex + 1];
                for (at, &edge) in outgoing.clone().zip(&self.edges[outgoing]) {
                    steps += 1;
                    match edge {
                        (_, to, _) if to < start || components[to] != components[start] => {}
                        (_, to, Some(_)) => waiting.push_back((to, length + 1, at)),
                        (_, to, None) => waiting.push_front((to, length, at)),
                    }
                }
                let Some(next) = std::iter::from_fn(|| waiting.pop_front())
                    .find(|one| reached[one.0].0 != start)
                else {
                    break;
                };
                (vertex, length, reached[next.0]) = (next.0, next.1, (start, next.2));
            }
        }
        best
    }

    fn labels_around(&self, start: usize, reached: &[(usize, usize)]) -> Vec<L> {
        let into = |vertex: usize| &self.edges[reached[vertex].1];
        let back = std::iter::successors(Some(into(start)), |edge| {
            (edge.0 != start).then(|| into(edge.0))
        });
        let mut labels = Vec::from_iter(back.filter_map(|edge| edge.2));
        labels.reverse();
        labels
    }

    /// The strongly connected component of each vertex, by Tarjan's algorithm without recursion.
    fn components(&self) -> Vec<usize> {
        let count = self.firsts.len() - 1;
        // `low` is the lowest place in `open` that a vertex is known to reach.
        let (mut components, mut low, mut next) =
            (vec![NONE; count], vec![NONE; count], self.firsts.clone());
        let (mut path, mut open) = (Vec::new(), Vec::new());
        for root in 0..count {
            path.extend((low[root] == NONE).then_some(root));
            while let Some(&vertex) = path.last() {
                if low[vertex] == NONE {
                    low[vertex] = open.len();
                    open.push(vertex);
                }
                match self.edges[..self.firsts[vertex + 1]].get(next[vertex]) {
                    Some(&(_, to, _)) if low[to] == NONE => path.push(to),
                    Some(&(_, to, _)) => {
                        next[vertex] += 1;
                        if components[to] == NONE {
                            low[vertex] = low[vertex].min(low[to]);
                        }
                    }
                    None => {
                        path.pop();
                        if open[low[vertex]] == vertex {
                            open.drain(low[vertex]..)
                                .for_each(|member| components[member] = vertex);
                        }
                    }
                }
            }
        }
        components
    }
}
