//! A client's span, as W3C's Trace Context (section 3.2) and sqlcommenter write it.

/// The span that a statement is to stand below.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parent {
    pub trace: u128,
    pub span: u64,
    /// The client records this trace.
    pub is_sampled: bool,
}

impl Parent {
    /// Of a `traceparent`: version, trace, span and flags in lower-case hexadecimal digits, with hyphens between them.
    pub fn parse(text: &str) -> Option<Parent> {
        let mut fields = text.split('-');
        let mut field = |digits: usize| {
            let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
            let field = fields.next()?;
            let is_number = field.len() == digits && field.bytes().all(is_digit);
            u128::from_str_radix(field, 16).ok().filter(|_| is_number)
        };
        let (version, trace, span, flags) = (field(2)?, field(32)?, field(16)?, field(2)?);
        // Later versions may have more fields.
        let is_whole = version != 0 || fields.next().is_none();
        (is_whole && version != 0xff && trace != 0 && span != 0).then_some(Parent {
            trace,
            span: span as u64,
            is_sampled: flags & 1 == 1,
        })
    }

    /// Of what is inside of a comment: `key='value'`, several with commas between them.
    pub fn in_comment(comment: &str) -> Option<Parent> {
        let mut pairs = comment.split(',').map(str::trim);
        let value = pairs.find_map(|pair| pair.strip_prefix("traceparent='"))?;
        Parent::parse(value.strip_suffix('\'')?)
    }
}
