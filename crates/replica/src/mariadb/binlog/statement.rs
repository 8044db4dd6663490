//! Reads the event that carries a statement, and classifies the statement by its first words.

/// Statements that MariaDB logs although they change neither rows nor definitions.
const HARMLESS: [&[&str]; 5] = [
    &["FLUSH"],
    &["ANALYZE", "TABLE"],
    &["ANALYZE", "TABLES"],
    &["OPTIMIZE", "TABLE"],
    &["OPTIMIZE", "TABLES"],
];

/// The content of a query event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statement {
    /// The connection that sent it. The server's own statements have 0.
    thread: u32,
    /// For how long it ran on the server that first logged it.
    pub seconds: u32,
    /// The default database, or nothing.
    pub database: Vec<u8>,
    pub text: Vec<u8>,
}

impl Statement {
    /// Reads the body of a query event: a fixed part, the session's variables, the database with a
    /// zero byte, and the text.
    pub fn parse(body: &[u8]) -> Option<Statement> {
        let (thread, rest) = body.split_first_chunk()?;
        let (seconds, rest) = rest.split_first_chunk()?;
        let ([database_length, _, _, low, high], rest) = rest.split_first_chunk()?;
        let rest = rest.get(usize::from(u16::from_le_bytes([*low, *high]))..)?;
        let (database, rest) = rest.split_at_checked(usize::from(*database_length))?;
        Some(Statement {
            thread: u32::from_le_bytes(*thread),
            seconds: u32::from_le_bytes(*seconds),
            database: database.to_vec(),
            text: rest.get(1..)?.to_vec(),
        })
    }

    /// Whether crash recovery has logged it, after finishing DDL that the crash had interrupted.
    pub fn is_from_recovery(&self) -> bool {
        self.thread == 0
    }

    /// Whether it is certain to change neither rows nor definitions.
    pub fn changes_no_data(&self) -> bool {
        HARMLESS.iter().any(|keywords| self.begins_with(keywords))
    }

    /// Whether these are its first words after any plain comments.
    pub fn begins_with(&self, keywords: &[&str]) -> bool {
        let mut text = self.text.as_slice();
        // MariaDB executes what is in a comment that begins with `!` or `M!`.
        while let Some(comment) = text.trim_ascii_start().strip_prefix(b"/* ") {
            let Some(end) = comment.windows(2).position(|pair| pair == b"*/") else {
                return false;
            };
            text = &comment[end + 2..];
        }

        let mut words = text
            .split(u8::is_ascii_whitespace)
            .filter(|word| !word.is_empty());
        keywords.iter().all(|keyword| {
            words
                .next()
                .is_some_and(|word| word.eq_ignore_ascii_case(keyword.as_bytes()))
        })
    }
}

#[cfg(test)]
#[test]
fn only_the_first_words_of_a_statement_count() {
    for (text, expected) in [
        ("flush slow logs", true),
        ("/* agent */ /* 2 */\nOPTIMIZE  TABLE t", true),
        ("ANALYZE TABLE t", true),
        ("ANALYZE DELETE FROM t", false),
        ("/*! DROP TABLE */ flush ", false),
        ("/* FLUSH LOGS", false),
        ("REPAIR TABLE t", false),
        ("DROP TABLE flush", false),
        ("", false),
    ] {
        let fixed = b"\0\0\0\0\x2c\0\0\0\x06\0\0\x02\0..flush \0";
        let statement = Statement::parse(&[fixed, text.as_bytes()].concat());
        let seen = statement.map(|it| (it.changes_no_data(), it.seconds));
        assert_eq!(seen, Some((expected, 44)), "{text}");
    }
}
