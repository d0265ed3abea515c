//! The control flow of a function, from one operator to the next.

use wasmparser::Operator;

use crate::Result;

/// For each operator, the positions of those that can run directly before it.
///
/// # Errors
/// If the function handles exceptions, whose edges are not modelled.
pub fn predecessors(operators: &[Operator<'_>]) -> Result<Vec<Vec<usize>>> {
    let mut predecessors = vec![Vec::new(); operators.len()];
    // The outermost block is the function's body.
    let mut open = vec![Block::default()];
    for (at, operator) in operators.iter().enumerate() {
        let innermost = open.len() - 1;
        let mut depths = Vec::new();
        match operator {
            Operator::Block { .. } => open.push(Block::default()),
            Operator::Loop { .. } => open.push(Block {
                loop_start: Some(at),
                ..Block::default()
            }),
            Operator::If { .. } => open.push(Block {
                condition: Some(at),
                ..Block::default()
            }),
            Operator::Else => {
                predecessors[at + 1].extend(open[innermost].condition.take());
                depths.push(0);
            }
            Operator::End => {
                let block = open.remove(innermost);
                predecessors[block.loop_start.unwrap_or(at)].extend(block.branches);
                predecessors[at].extend(block.condition);
            }
            Operator::Br { relative_depth } | Operator::BrIf { relative_depth } => {
                depths.push(*relative_depth)
            }
            Operator::BrTable { targets } => {
                depths = targets.targets().collect::<Result<_, _>>()?;
                depths.push(targets.default());
            }
            Operator::Try { .. } | Operator::TryTable { .. } => {
                return Err("--small does not support a module that catches exceptions".into());
            }
            _ => {}
        }
        for depth in depths {
            open[innermost - depth as usize].branches.push(at);
        }
        if falls_through(operator) && !open.is_empty() {
            predecessors[at + 1].push(at);
        }
    }
    Ok(predecessors)
}

fn falls_through(operator: &Operator<'_>) -> bool {
    use Operator::{Br, BrTable, Else, Return, Unreachable};
    !matches!(
        operator,
        Br { .. } | BrTable { .. } | Else | Return | Unreachable
    )
}

/// A `block`, `loop` or `if` whose `end` is still to come.
#[derive(Default)]
struct Block {
    loop_start: Option<usize>,
    /// The position of the `if`, until its `else`.
    condition: Option<usize>,
    /// The positions of the branches to this block.
    branches: Vec<usize>,
}
