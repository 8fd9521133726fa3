//! A bound on a statement. DataFusion plans by recursion, one level for each operator of a chain such as `a OR b OR c`.

use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};

/// Operators and keywords of one statement. Names and values do not count, so a list after `IN` may be long.
const OPERATORS_MAX: usize = 1_000;

/// # Errors
/// `Plan` for a statement with more than 1,000 operators and keywords.
pub fn check_size(sql: &str) -> Result<()> {
    // The parser reports what is wrong with a statement that has no tokens.
    let tokens = Tokenizer::new(&GenericDialect {}, sql).tokenize().unwrap_or_default();
    let operators = tokens.iter().filter(|token| is_operator(token)).count();
    if operators > OPERATORS_MAX {
        return Err(DataFusionError::Plan(format!(
            "the statement has {operators} operators and keywords, and the limit is {OPERATORS_MAX}: \
             write a chain of OR as a list, such as ad_id IN (1, 2, 3)"
        )));
    }
    Ok(())
}

fn is_operator(token: &Token) -> bool {
    match token {
        Token::Word(word) => word.keyword != Keyword::NoKeyword,
        Token::Whitespace(_)
        | Token::Comma
        | Token::LParen
        | Token::RParen
        | Token::Number(..)
        | Token::SingleQuotedString(_) => false,
        _ => true,
    }
}
