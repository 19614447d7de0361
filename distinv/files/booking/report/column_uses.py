"""Tell what an import uses each column for. Some columns matter although they have no role."""

from distinv.files.formats.export_columns import ADDED_COLUMNS
from distinv.files.reading.layouts.row_names import names_under
from distinv.files.reading.rows.columns import PART_OF, Columns, positions_of
from distinv.files.reading.rows.table import Table
from distinv.layout import IGNORE, Layout


def column_uses(table: Table, layout: Layout, *, finds_by_name: bool) -> dict[str, str]:
    """Return the role or the other use of each column. `layout` is that of the report."""
    labels = table.labels(table.headings)
    uses = dict.fromkeys((PART_OF, *(ADDED_COLUMNS if table.kind == "set" else ())), "origin")
    if table.number_format.rests_on_prices:
        uses |= dict.fromkeys(layout.prices, "decimal_mark")
    uses |= {label: "filter" for rule in layout.skip for label in rule.headings}
    needs_names = table.options.missing_skus == "name"
    if finds_by_name or needs_names:
        columns = Columns(table.headings, table.wanted).choose(layout.columns)
        names = names_under(columns, needs_names=needs_names)
        uses |= {labels[position]: "item" for position in names.positions}
    uses |= table.other_uses
    roles = dict(layout.columns)
    for heading in table.unused:  # A layout lacks some keys of JSON objects.
        roles.setdefault(heading.strip(), IGNORE)
    ignored = [label for label, role in roles.items() if role == IGNORE]
    for label, position in positions_of(uses, ignored).items():
        roles[ignored[position]] = uses[label]
    return roles
