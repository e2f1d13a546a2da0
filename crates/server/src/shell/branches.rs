//! `\if`, `\elif`, `\else` and `\endif`: which lines of a script count.

use crate::shell::variables::truth;

/// The blocks that are open in one file, the innermost last.
#[derive(Default)]
pub struct Branches(Vec<Block>);

struct Block {
    state: State,
    has_else: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// No condition has held yet.
    Waiting,
    Taken,
    /// A branch was taken before, or the whole block is skipped.
    Over,
}

impl Branches {
    pub const COMMANDS: [&str; 4] = ["\\if", "\\elif", "\\else", "\\endif"];

    pub fn is_open(&self) -> bool {
        !self.0.is_empty()
    }

    pub fn is_active(&self) -> bool {
        self.0.last().is_none_or(|it| it.state == State::Taken)
    }

    /// Whether the arguments of a command that comes now are to be worked out.
    pub fn heeds(&self, command: &str) -> bool {
        match command {
            "\\elif" => {
                (self.0.last()).is_some_and(|it| it.state == State::Waiting && !it.has_else)
            }
            _ => self.is_active(),
        }
    }

    /// One of [`Branches::COMMANDS`]. A condition that is no truth value is an error, and counts as false.
    pub fn follow(&mut self, command: &str, condition: &str) -> Result<(), String> {
        if command == "\\if" {
            let state = match self.is_active() {
                true => State::Waiting,
                false => State::Over,
            };
            self.0.push(Block {
                state,
                has_else: false,
            });
        }
        let Some(block) = self.0.last_mut() else {
            return Err(format!("{command}: no matching \\if"));
        };
        if command == "\\endif" {
            self.0.pop();
            return Ok(());
        }
        if block.has_else {
            return Err(format!("{command}: cannot occur after \\else"));
        }
        block.has_else = command == "\\else";
        if block.state != State::Waiting {
            block.state = State::Over;
        } else if block.has_else || truth(condition, &format!("{command} expression"))? {
            block.state = State::Taken;
        }
        Ok(())
    }
}
