//! Splits the configuration file of a web server into statements of words.

/// The way in which statements end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// nginx: at `;`, `{` or `}`. A brace becomes the statement's last word.
    Braces,
    /// Apache, HAProxy and Caddy: at the end of the line.
    Lines,
    /// lighttpd: at the end of the line or at a brace. `=` separates words.
    Assignments,
}

#[derive(Default)]
struct Splitter {
    statements: Vec<Vec<String>>,
    words: Vec<String>,
    word: String,
}

impl Splitter {
    fn end_word(&mut self) {
        if !self.word.is_empty() {
            self.words.push(std::mem::take(&mut self.word));
        }
    }

    fn end_statement(&mut self) {
        self.end_word();
        if !self.words.is_empty() {
            self.statements.push(std::mem::take(&mut self.words));
        }
    }
}

/// Returns the statements without comments and quotes. No statement and no word is empty.
pub fn statements(text: &str, syntax: Syntax) -> Vec<Vec<String>> {
    let mut splitter = Splitter::default();
    let mut quote = None;
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\\' => splitter
                .word
                .extend(characters.next().filter(|escaped| *escaped != '\n')),
            '\n' if syntax != Syntax::Braces => {
                quote = None;
                splitter.end_statement();
            }
            _ if quote == Some(character) => quote = None,
            _ if quote.is_some() => splitter.word.push(character),
            '"' | '\'' if splitter.word.is_empty() => quote = Some(character),
            '#' if splitter.word.is_empty() => {
                while characters.next_if(|next| *next != '\n').is_some() {}
            }
            ';' if syntax == Syntax::Braces => splitter.end_statement(),
            '=' if syntax == Syntax::Assignments => splitter.end_word(),
            '{' if splitter.word.ends_with('$') => splitter.word.push(character),
            '}' if splitter.word.contains("${") => splitter.word.push(character),
            '{' | '}' if syntax != Syntax::Lines => {
                splitter.end_word();
                splitter.word.push(character);
                splitter.end_statement();
            }
            _ if character.is_whitespace() => splitter.end_word(),
            _ => splitter.word.push(character),
        }
    }
    splitter.end_statement();
    splitter.statements
}
