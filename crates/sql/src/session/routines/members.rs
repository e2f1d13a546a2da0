//! Calls of the built-in functions that are members of an extension.

use crate::access::Privileges;
use crate::dblink::calls::Call;
use crate::response::Notice;
use crate::routines::Callee;
use crate::routines::built_in::Arguments;
use crate::session::Session;
use types::{Datum, Result};

impl Session {
    pub(super) async fn member_call(&mut self, callee: &Callee, values: &[Datum]) -> Result<Datum> {
        let (routine, ctx) = (&callee.routine, self.context_without_rows());
        if callee.may_be_denied {
            ctx.rights()
                .require(routine.object(), Privileges::EXECUTE)?;
        }
        let arguments = Arguments { callee, values };
        if routine.body == crate::cron::EXTENSION {
            return self.cron_call(arguments).await;
        }
        if values.iter().any(Datum::is_null) {
            return Ok(Datum::Null);
        }
        if routine.body == crate::foreign::EXTENSION {
            return crate::foreign::call(arguments, &self.shared.foreign, &ctx);
        }
        self.shared.note_unrepeatable();
        self.shared.taken.note_remote()?;
        let mut call = Call {
            instance: &self.instance,
            ctx: &ctx,
            arguments,
            notice: None,
        };
        let value = call.run(&mut self.remotes).await;
        let notice = call.notice.map(|body| Notice {
            severity: "NOTICE",
            body,
        });
        self.tell(notice);
        value
    }
}
