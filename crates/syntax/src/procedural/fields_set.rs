//! Which fields of its row a trigger's function can change.

use super::{Access, Action, FragmentId, Program, Step, VariableId};
use sqlparser::ast::{Expr, Value};
use std::collections::BTreeSet;

impl Program {
    /// The fields in which what it returns may differ from these records. `None`: any.
    pub fn fields_set(&self, records: &[VariableId]) -> Option<BTreeSet<String>> {
        if !self.returns_only(&self.steps, records) {
            return None;
        }
        let targets = self
            .targets
            .iter()
            .filter(|it| records.contains(&it.variable));
        targets
            .map(|target| match target.path.first()? {
                Access::Field(name) => Some(name.clone()),
                Access::Subscript(_) | Access::Slice(_) => None,
            })
            .collect()
    }

    fn returns_only(&self, steps: &[Step], records: &[VariableId]) -> bool {
        steps.iter().all(|step| match &step.action {
            Action::Return(Some(value)) => self.is_record_or_null(*value, records),
            other => (other.bodies().into_iter()).all(|body| self.returns_only(body, records)),
        })
    }

    fn is_record_or_null(&self, value: FragmentId, records: &[VariableId]) -> bool {
        let fragment = &self.fragments[value];
        match (
            fragment.statement.lone_expression(),
            &fragment.references[..],
        ) {
            (Some(Expr::Identifier(_)), [only]) => records.contains(&only.variable),
            (Some(Expr::Value(value)), _) => value.value == Value::Null,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Header;
    use super::*;

    fn fields_set(body: &str) -> Option<String> {
        let header = Header {
            name: "f",
            variables: &["new".into(), "old".into()],
            parameters: 0,
        };
        let program = Program::plpgsql(body, &header).expect("it is valid");
        let fields = program.fields_set(&[0, 1])?;
        Some(Vec::from_iter(fields).join(" "))
    }

    #[test]
    fn finds_every_way_to_set_a_field() {
        let body = "DECLARE n ALIAS FOR new; c refcursor; BEGIN
            new.a := 1; SELECT 1 INTO n.b; FETCH c INTO f.new.c; CALL p(new.d); GET DIAGNOSTICS old.e = ROW_COUNT;
            FOR new.f IN SELECT 1 LOOP new.g[1] := new.other; RETURN old; END LOOP;
            RETURN n; EXCEPTION WHEN others THEN RETURN NULL; END";
        assert_eq!(fields_set(body).as_deref(), Some("a b c d e f g"));
    }

    #[test]
    fn knows_nothing_of_whole_rows() {
        for body in [
            "BEGIN new := g(new); RETURN new; END",
            "BEGIN EXECUTE 'SELECT 1' INTO new; RETURN new; END",
            "BEGIN IF true THEN RETURN g(new); END IF; RETURN new; END",
            "DECLARE new record; BEGIN RETURN new; END",
        ] {
            assert_eq!(fields_set(body), None, "{body}");
        }
    }
}
