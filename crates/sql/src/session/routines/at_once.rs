//! Steps that neither read rows nor wait, without the cost of futures: what most turns of a loop consist of.

use super::frame::Frame;
use super::steps::Flow;
use syntax::procedural::{Action, FragmentId, Step};
use types::{Result, SqlType};

impl Frame<'_> {
    /// Runs steps up to the first that has to be awaited. Adds what is left to `rest`, that of the innermost branch first.
    pub fn run_at_once<'p>(
        &mut self,
        steps: &'p [Step],
        rest: &mut Vec<&'p [Step]>,
    ) -> Result<Flow> {
        for (at, step) in steps.iter().enumerate() {
            let left = match self.step_at_once(step, rest)? {
                Some(Flow::Next) if rest.is_empty() => continue,
                Some(Flow::Next) => &steps[at + 1..],
                Some(flow) => return Ok(flow),
                None => &steps[at..],
            };
            rest.extend((!left.is_empty()).then_some(left));
            break;
        }
        Ok(Flow::Next)
    }

    /// `None`: nothing was done.
    #[inline]
    fn step_at_once<'p>(
        &mut self,
        Step { line, action }: &'p Step,
        rest: &mut Vec<&'p [Step]>,
    ) -> Result<Option<Flow>> {
        self.place = (*line, action.name());
        match action {
            Action::Assign(target, value) if target.path.is_empty() => {
                let Some((scalar, sql_type)) = self.immediate(*value) else {
                    return Ok(None);
                };
                self.set(
                    target.variable,
                    scalar.eval(&[], &self.values, &self.ctx)?,
                    sql_type,
                )?;
                Ok(Some(Flow::Next))
            }
            Action::If {
                branches,
                otherwise,
            } => {
                for (condition, body) in branches {
                    match self.holds_at_once(*condition)? {
                        Some(true) => return self.run_at_once(body, rest).map(Some),
                        Some(false) => {}
                        None => return Ok(None),
                    }
                }
                self.run_at_once(otherwise, rest).map(Some)
            }
            &Action::Leave {
                level,
                continues,
                when,
            } => {
                let leaves =
                    when.map_or(Ok(Some(true)), |condition| self.holds_at_once(condition))?;
                Ok(leaves.map(|leaves| {
                    if leaves {
                        Flow::Leave { level, continues }
                    } else {
                        Flow::Next
                    }
                }))
            }
            _ => Ok(None),
        }
    }

    pub fn holds_at_once(&self, condition: FragmentId) -> Result<Option<bool>> {
        match self.immediate(condition) {
            Some((scalar, SqlType::Bool)) => scalar.holds(&[], &self.values, &self.ctx).map(Some),
            _ => Ok(None),
        }
    }
}
