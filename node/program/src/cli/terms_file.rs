//! The table of `clicktally billing simulate`.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{anyhow, ensure};
use clicktally_agent::foreign_log::TableFile;
use clicktally_billing::repricing::OtherTerms;
use clicktally_foreign_logs::table_row::{Column, Row, RowFault};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::money::Micros;

/// An amount has a column in units of its currency, or one in micros.
struct AmountColumns {
    units: Option<Column>,
    micros: Option<Column>,
}

impl AmountColumns {
    fn of(table: &TableFile, name: &str) -> anyhow::Result<AmountColumns> {
        Ok(AmountColumns { units: table.column(name)?, micros: table.column(&format!("{name}_micros"))? })
    }

    fn has(&self, column: &Column) -> bool {
        self.units.iter().chain(&self.micros).any(|known| known == column)
    }

    fn read(&self, row: &Row) -> Result<Option<Micros>, RowFault> {
        let micros = self.micros.as_ref().map_or(Ok(None), |column| row.whole_micros(column))?;
        let Some(column) = &self.units else { return Ok(micros) };
        match (row.micros(column)?, micros) {
            (Some(one), Some(other)) if one != other => {
                Err(row.fault(column, "differs from the column in micros: leave one of them empty"))
            }
            (units, _) => Ok(units.or(micros)),
        }
    }
}

/// Fails at the first row that cannot be used, and if there is no row.
pub fn read(path: &Path) -> anyhow::Result<Vec<OtherTerms>> {
    let mut table = TableFile::open(path, &["campaign_id"])?;
    let campaign = table.needed_column("campaign_id")?;
    let (price, budget) = (AmountColumns::of(&table, "cost_per_click")?, AmountColumns::of(&table, "budget")?);
    table.warn_of_others(|column| *column == campaign || price.has(column) || budget.has(column));
    let mut lines = BTreeMap::new();
    let mut terms_of = |row: Row| -> Result<OtherTerms, RowFault> {
        let id = TextId::of(row.id(&campaign)?.unwrap_or_default()).map_err(|error| row.fault(&campaign, error))?;
        if let Some(earlier) = lines.insert(id.id, row.line) {
            return Err(row.fault(&campaign, format!("names the campaign of line {earlier} again: remove one row")));
        }
        let (cost_per_click_micros, budget_micros) = (price.read(&row)?, budget.read(&row)?);
        Ok(OtherTerms { campaign_id: id.written(), cost_per_click_micros, budget_micros })
    };
    let mut terms = Vec::new();
    while let Some(row) = table.next_row()? {
        terms.push(row.and_then(&mut terms_of).map_err(|fault| anyhow!("{}, {fault}", table.name()))?);
    }
    ensure!(!terms.is_empty(), "{} has no rows below its header", table.name());
    Ok(terms)
}
