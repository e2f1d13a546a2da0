//! A document as XPath sees it (section 5), and its nodes as text again.
//!
//! The nodes are one list in the order of the document: an element, its attributes, then what is in it. So a node's number is
//! its place in that order, its descendants are a range, and nothing here recurses.

use super::syntax::XML_NAMESPACE;
use crate::functions::xml::escaped;
use crate::query::KeptRows;
use quick_xml::events::{BytesStart, Event};
use rustc_hash::{FxHashMap, FxHashSet};
use types::packed::xml::{Form, Xml};
use types::{Error, Result, SqlState, long_work};

pub(super) type NodeId = usize;

pub(super) const ROOT: NodeId = 0;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Root,
    Element,
    Attribute,
    /// An attribute `xmlns`, which is on no axis. Its name is the prefix.
    Declaration,
    Text,
    /// PostgreSQL keeps such a section apart from the text around it.
    CData,
    Comment,
    Instruction,
}

pub(super) struct Node {
    pub kind: Kind,
    /// With its prefix.
    pub name: String,
    pub value: String,
    /// The root's is the root.
    pub parent: NodeId,
    /// Behind its last descendant.
    pub end: NodeId,
    /// The one that gives its namespace.
    declaration: Option<NodeId>,
}

pub(super) struct Tree {
    pub nodes: Vec<Node>,
    /// Counts them against the memory of queries.
    memory: KeptRows,
}

/// For each prefix, the declarations of the elements that are open, the innermost last.
type Scope = FxHashMap<String, Vec<NodeId>>;

impl Node {
    pub fn local_name(&self) -> &str {
        self.name.split_once(':').map_or(&self.name, |(_, it)| it)
    }

    /// It stands in a tag, and is no child of its parent.
    pub fn is_in_tag(&self) -> bool {
        matches!(self.kind, Kind::Attribute | Kind::Declaration)
    }
}

impl Tree {
    /// 2200M if it is not a document.
    pub fn of(xml: Xml, memory: KeptRows) -> Result<Tree> {
        let xml = Xml::checked(xml.0, Form::Document).map_err(|mut error| {
            if error.state == SqlState(*b"2200M") {
                error.message = "could not parse XML document".into();
            }
            error
        })?;
        let text = xml.parts().1.replace("\r\n", "\n").replace('\r', "\n");
        let mut reader = quick_xml::Reader::from_str(&text);
        reader.config_mut().expand_empty_elements = true;
        let nodes = Vec::new();
        let (mut tree, mut scope) = (Tree { nodes, memory }, Scope::default());
        let mut open = tree.add(Kind::Root, "", "", ROOT)?;
        for done in 1.. {
            long_work::check(done)?;
            match reader.read_event().map_err(unreadable)? {
                Event::Start(tag) => open = tree.open(&tag, open, &mut scope)?,
                Event::End(_) => open = tree.close(open, &mut scope),
                Event::Text(text) => tree.add_text(Kind::Text, text_of(&text), open)?,
                Event::CData(text) => tree.add_text(Kind::CData, text_of(&text), open)?,
                Event::GeneralRef(name) => {
                    let text = unescaped(&format!("&{};", text_of(&name)))?;
                    tree.add_text(Kind::Text, &text, open)?;
                }
                Event::Comment(text) => {
                    tree.add(Kind::Comment, "", text_of(&text), open)?;
                }
                Event::PI(it) => {
                    let content = text_of(it.content()).trim_ascii_start();
                    tree.add(Kind::Instruction, text_of(it.target()), content, open)?;
                }
                Event::Eof => break,
                _ => {}
            }
        }
        tree.close(ROOT, &mut scope);
        Ok(tree)
    }

    /// Of its namespace; empty if it has none.
    pub fn uri(&self, id: NodeId) -> &str {
        let node = &self.nodes[id];
        match node.declaration {
            Some(declaration) => &self.nodes[declaration].value,
            None if node.name.starts_with("xml:") => XML_NAMESPACE,
            None => "",
        }
    }

    /// An element's attributes and declarations.
    pub fn in_tag(&self, id: NodeId) -> impl Iterator<Item = NodeId> {
        (id + 1..self.nodes[id].end).take_while(|it| self.nodes[*it].is_in_tag())
    }

    /// Its string-value.
    pub fn text(&self, id: NodeId) -> String {
        let node = &self.nodes[id];
        if !matches!(node.kind, Kind::Root | Kind::Element) {
            return node.value.clone();
        }
        let texts = self.nodes[id..node.end].iter();
        let texts = texts.filter(|it| matches!(it.kind, Kind::Text | Kind::CData));
        texts.map(|it| it.value.as_str()).collect()
    }

    /// As a value of `xml`. An attribute is its value.
    pub fn written(&self, id: NodeId) -> String {
        let node = &self.nodes[id];
        match node.kind {
            Kind::Attribute | Kind::Text => as_content(&node.value),
            Kind::Root => {
                let children = (1..node.end).filter(|it| self.nodes[*it].parent == ROOT);
                let lines: String = children.map(|it| self.markup(it) + "\n").collect();
                format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n{lines}")
            }
            _ => self.markup(id),
        }
    }

    fn markup(&self, top: NodeId) -> String {
        let (mut out, mut open) = (String::new(), Vec::<&Node>::new());
        for id in top..self.nodes[top].end {
            let node = &self.nodes[id];
            let (name, value) = (&node.name, &node.value);
            out += &match node.kind {
                Kind::Element if self.in_tag(id).count() + id + 1 == node.end => {
                    format!("<{name}{}/>", self.tag(id, id == top))
                }
                Kind::Element => {
                    open.push(node);
                    format!("<{name}{}>", self.tag(id, id == top))
                }
                Kind::Text => escaped(value, &['\r']),
                Kind::CData => format!("<![CDATA[{value}]]>"),
                Kind::Comment => format!("<!--{value}-->"),
                Kind::Instruction if value.is_empty() => format!("<?{name}?>"),
                Kind::Instruction => format!("<?{name} {value}?>"),
                Kind::Root | Kind::Attribute | Kind::Declaration => String::new(),
            };
            while let Some(ended) = open.pop_if(|it| it.end == id + 1) {
                out += &format!("</{}>", ended.name);
            }
        }
        out
    }

    /// What follows an element's name. The outermost also declares what it and those in it have from its ancestors.
    fn tag(&self, id: NodeId, is_outermost: bool) -> String {
        let own = |kind: Kind| {
            self.in_tag(id)
                .filter(move |it| self.nodes[*it].kind == kind)
        };
        let within = &self.nodes[id..if is_outermost { self.nodes[id].end } else { id }];
        let mut seen = FxHashSet::default();
        let inherited = within.iter().filter_map(|it| it.declaration);
        let inherited = inherited.filter(|it| *it < id && !self.nodes[*it].value.is_empty());
        let all = own(Kind::Declaration).chain(inherited.filter(|it| seen.insert(*it)));
        let written = all.chain(own(Kind::Attribute)).map(|it| {
            let Node {
                kind, name, value, ..
            } = &self.nodes[it];
            let before = match kind {
                Kind::Attribute => "",
                _ if name.is_empty() => "xmlns",
                _ => "xmlns:",
            };
            format!(
                " {before}{name}=\"{}\"",
                escaped(value, &['"', '\t', '\n', '\r'])
            )
        });
        written.collect()
    }

    fn add(&mut self, kind: Kind, name: &str, value: &str, parent: NodeId) -> Result<NodeId> {
        (self.memory).add_bytes(2 * size_of::<Node>() + name.len() + value.len())?;
        let id = self.nodes.len();
        self.nodes.push(Node {
            kind,
            name: name.into(),
            value: value.into(),
            parent,
            end: id + 1,
            declaration: None,
        });
        Ok(id)
    }

    fn add_text(&mut self, kind: Kind, text: &str, parent: NodeId) -> Result<()> {
        match self.nodes.last_mut() {
            _ if parent == ROOT => Ok(()),
            Some(last) if kind == Kind::Text && (last.kind, last.parent) == (kind, parent) => {
                last.value.push_str(text);
                self.memory.add_bytes(text.len()).map(drop)
            }
            _ => self.add(kind, "", text, parent).map(drop),
        }
    }

    fn open(&mut self, tag: &BytesStart<'_>, parent: NodeId, scope: &mut Scope) -> Result<NodeId> {
        let element = self.add(Kind::Element, text_of(tag.name().into_inner()), "", parent)?;
        for attribute in tag.attributes().with_checks(false) {
            let attribute = attribute.map_err(unreadable)?;
            let value = unescaped(&text_of(&attribute.value).replace(['\t', '\n'], " "))?;
            let name = text_of(attribute.key.into_inner());
            match (name == "xmlns")
                .then_some("")
                .or(name.strip_prefix("xmlns:"))
            {
                Some(prefix) => {
                    let id = self.add(Kind::Declaration, prefix, &value, element)?;
                    scope.entry(prefix.into()).or_default().push(id);
                }
                None => drop(self.add(Kind::Attribute, name, &value, element)?),
            }
        }
        for node in &mut self.nodes[element..] {
            let prefix = match (node.name.split_once(':'), node.kind) {
                (Some((prefix, _)), _) => prefix,
                (None, Kind::Element) => "",
                _ => continue,
            };
            node.declaration = scope.get(prefix).and_then(|it| it.last().copied());
            if node.declaration.is_none() && !matches!(prefix, "" | "xml") {
                return Err(unreadable(format!(
                    "Namespace prefix {prefix} is not defined."
                )));
            }
        }
        Ok(element)
    }

    /// Returns its parent.
    fn close(&mut self, id: NodeId, scope: &mut Scope) -> NodeId {
        self.nodes[id].end = self.nodes.len();
        for own in self.in_tag(id).map(|it| &self.nodes[it]) {
            if let Some(all) = scope.get_mut(&own.name)
                && own.kind == Kind::Declaration
            {
                all.pop();
            }
        }
        self.nodes[id].parent
    }
}

/// A string as a value of `xml`.
pub(super) fn as_content(text: &str) -> String {
    escaped(text, &[]).replace('\r', "&#x0d;")
}

/// The document is well-formed, so only an entity of its DOCTYPE is not known.
fn unescaped(text: &str) -> Result<String> {
    let found = quick_xml::escape::unescape(text);
    let refused = |_| Error::unsupported("XPath over an entity that a DOCTYPE declares");
    Ok(found.map_err(refused)?.into_owned())
}

fn unreadable(fault: impl ToString) -> Error {
    Error::new(SqlState(*b"2200M"), "could not parse XML document").detail(fault.to_string())
}

/// The reader cuts a text only at ASCII signs.
fn text_of(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap_or_default()
}
