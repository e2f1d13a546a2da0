//! The bodies of the routines that a session has called, as they were read.
//!
//! Reading one looks at nothing but its routine's descriptor and the type of its result. So it outlives other definitions,
//! unlike the types of its variables and its plans.

use super::code::{Instruction, instructions};
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::routines::{Callee, program};
use rustc_hash::FxHashMap;
use std::sync::Arc;
use syntax::procedural::Program;
use types::Result;

type Body = (Arc<Program>, Arc<[Instruction]>);

/// At most one for each routine, with the call that it was read for.
#[derive(Default)]
pub(super) struct Bodies(FxHashMap<ObjectId, (Arc<Callee>, Body)>);

impl Bodies {
    pub fn of(&mut self, callee: &Arc<Callee>) -> Result<Body> {
        let routine = &callee.routine;
        if let Some((read, body)) = self.0.get(&routine.oid)
            && Arc::ptr_eq(&read.routine, routine)
            && read.returns == callee.returns
        {
            return Ok(body.clone());
        }
        let mut program = program(routine)?;
        callee.check_steps(&program.steps)?;
        let instructions = instructions(&mut program);
        let body: Body = (program.into(), instructions.into());
        // That of a DO runs once.
        if routine.oid != 0 {
            (self.0).insert(routine.oid, (Arc::clone(callee), body.clone()));
        }
        Ok(body)
    }

    pub fn keep_those_of(&mut self, catalog: &Catalog) {
        self.0.retain(|oid, _| catalog.routine(*oid).is_some());
    }
}
