//! The control flow graph of a function, at the level of single operators.

use wasmparser::Operator;

use crate::Result;

/// Returns the positions of each operator's direct predecessors.
///
/// # Errors
/// If the function handles exceptions, whose edges are not modelled.
pub fn predecessors(operators: &[Operator<'_>]) -> Result<Vec<Vec<usize>>> {
    let mut predecessors = vec![Vec::new(); operators.len()];
    // The outermost block is the function's body.
    let mut open_blocks = vec![Block::default()];
    for (at, operator) in operators.iter().enumerate() {
        let innermost = open_blocks.len() - 1;
        let mut depths = Vec::new();
        match operator {
            Operator::Block { .. } => open_blocks.push(Block::default()),
            Operator::Loop { .. } => open_blocks.push(Block {
                loop_start: Some(at),
                ..Block::default()
            }),
            Operator::If { .. } => open_blocks.push(Block {
                if_position: Some(at),
                ..Block::default()
            }),
            Operator::Else => {
                predecessors[at + 1].extend(open_blocks[innermost].if_position.take());
                depths.push(0);
            }
            Operator::End => {
                let block = open_blocks.remove(innermost);
                predecessors[block.loop_start.unwrap_or(at)].extend(block.branches);
                predecessors[at].extend(block.if_position);
            }
            Operator::Br { relative_depth } | Operator::BrIf { relative_depth } => {
                depths.push(*relative_depth)
            }
            Operator::BrTable { targets } => {
                depths = targets.targets().collect::<Result<_, _>>()?;
                depths.push(targets.default());
            }
            Operator::Try { .. } | Operator::TryTable { .. } => {
                return Err("cannot analyse a function that catches exceptions".into());
            }
            _ => {}
        }
        for depth in depths {
            open_blocks[innermost - depth as usize].branches.push(at);
        }
        if falls_through(operator) && !open_blocks.is_empty() {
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

/// A `block`, `loop` or `if` whose `end` has not been reached yet.
#[derive(Default)]
struct Block {
    loop_start: Option<usize>,
    /// The position of the `if`, until its `else`.
    if_position: Option<usize>,
    /// The positions of the branches to this block.
    branches: Vec<usize>,
}
