//! FORMAT YAML and FORMAT XML: what FORMAT JSON has, laid out as PostgreSQL does.

use serde_json::Value;

/// Of the object that describes one statement.
pub fn yaml(query: &Value) -> String {
    yaml_lines(&Value::Array(vec![query.clone()])).join("\n")
}

/// Of the same.
pub fn xml(query: &Value) -> String {
    let mut text = String::from("<explain xmlns=\"http://www.postgresql.org/2009/explain\">\n");
    element("Query", query, 1, &mut text);
    text + "</explain>"
}

fn yaml_lines(value: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    match value {
        Value::Array(items) => {
            for item in items {
                let own = yaml_lines(item).into_iter().enumerate();
                lines.extend(own.map(|(at, line)| format!("{}{line}", ["- ", "  "][at.min(1)])));
            }
        }
        Value::Object(fields) => {
            for (name, value) in fields {
                if value.is_array() || value.is_object() {
                    lines.push(format!("{name}: "));
                    lines.extend(yaml_lines(value).iter().map(|line| format!("  {line}")));
                } else {
                    lines.push(format!("{name}: {value}"));
                }
            }
        }
        // A string of JSON is one of YAML.
        scalar => lines.push(scalar.to_string()),
    }
    lines
}

fn element(name: &str, value: &Value, depth: usize, text: &mut String) {
    let (indent, tag) = ("  ".repeat(depth), name.replace(' ', "-"));
    let mut inner = String::new();
    match value {
        Value::Array(items) => {
            let name = match name {
                "Plans" => "Plan",
                "Triggers" => "Trigger",
                _ => "Item",
            };
            for item in items {
                element(name, item, depth + 1, &mut inner);
            }
        }
        Value::Object(fields) => {
            for (name, value) in fields {
                element(name, value, depth + 1, &mut inner);
            }
        }
        Value::String(own) => {
            inner = own
                .replace('&', "&amp;")
                .replace('<', "&lt;")
                .replace('>', "&gt;");
        }
        other => inner = other.to_string(),
    }
    *text += &match value.is_array() || value.is_object() {
        true => format!("{indent}<{tag}>\n{inner}{indent}</{tag}>\n"),
        false => format!("{indent}<{tag}>{inner}</{tag}>\n"),
    };
}
