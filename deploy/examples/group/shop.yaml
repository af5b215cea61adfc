# A replication group: all sites take writes and hold the same rows.
#
#   omsnode group apply -f shop.yaml
#
# To add or remove a site, or to change a rule, edit the file and apply it again.
name: shop

# Data sources, in the order of their priority. The first has the rows; the others get a copy.
sites: [east, west, north]

# They have the same names at all sites. This list cannot be changed later.
databases: [shop]

# Run DDL only at this site. Default: the first.
ddl_site: east

conflicts:
  # last_writer, priority, newest or stop. Default: last_writer, or priority if a site is a polled OceanBase.
  winner: last_writer
  # With `column`, writes to different columns of a row both stay; with `row`, one whole row wins. Default: column.
  granularity: column
  tables:
    # Every site's increments of these columns count.
    - table: shop.stock
      counters: [sold]
    # The greater value of the column wins.
    - table: shop.notes
      winner: newest
      column: changed_at
    # These columns come from one write, as do those of a key or a CHECK.
    - table: shop.customers
      column_sets:
        - columns: [street, city]

# The comparison of all rows, which always repeats. These are the defaults.
verify:
  again_after_seconds: 86400
  max_rows_per_second: 20000

# As in a project. `full` applies to the copy to a joining site.
# precheck: { skip: [] }
# full: { concurrency: normal }
# alert_level: low
