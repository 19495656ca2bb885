/// A database that uses one extension: its table, the statements that change the table, and queries that
/// read the table through each of its indexes. The database has the name of the extension.
struct ExtensionSample {
    /// A query whose result must be the same through an index as through a sequential scan.
    struct IndexQuery {
        /// This text appears in the plan only if the query uses the index.
        let index: String
        let sql: String
    }

    let name: String
    /// These statements create the table `items`, which has the columns `id` and `batch`.
    let schema: [String]
    /// These SQL expressions compute the remaining columns of a row from the row's `id`.
    let values: String
    /// This assignment changes an indexed column.
    let change: String
    let queries: [IndexQuery]
    /// The extension's own manual prescribes this statement after the installation of a newer version.
    let update: String

    private static let rowsPerBatch = 1000

    /// Each batch inserts 1000 rows, updates some, deletes 100, and vacuums. So the WAL has records of each
    /// kind for every index.
    func statements(ofBatch batch: Int) -> [String] {
        let ids = "generate_series(\(batch * Self.rowsPerBatch), \((batch + 1) * Self.rowsPerBatch - 1)) id"
        return [
            "insert into items select id, \(batch), \(values) from \(ids)",
            "update items set \(change) where id % 50 = \(batch)",
            "delete from items where batch = \(batch) and id % 10 = 9", "vacuum analyze items",
        ]
    }

    static let rowsLeftPerBatch = 900

    /// The function `noise` returns a number between 0 and 1 that depends only on its arguments.
    static let noiseFunction = """
        create function noise(id int, axis int) returns float8 language sql immutable
        return ('x' || left(md5(id || '/' || axis), 7))::bit(28)::int / 268435456.0
        """
}

extension ExtensionSample {
    private static let area = "st_makeenvelope(10, 10, 30, 30, 4326)"

    static let postGIS = ExtensionSample(
        name: "postgis",
        schema: [
            "create extension postgis_raster", "create extension postgis_topology",
            """
            create table items (id int primary key, batch int, shape geometry(polygon, 4326),
                spot geometry(point, 4326), place geography(point), tile raster)
            """,
            "create index items_gist on items using gist (shape)",
            "create index items_spgist on items using spgist (spot)",
            "create index items_geography on items using gist (place)",
        ],
        values: """
            st_buffer(st_point(60 * noise(id, 1), 60 * noise(id, 2), 4326), 0.5),
            st_point(60 * noise(id, 3), 60 * noise(id, 4), 4326),
            st_point(60 * noise(id, 5), 60 * noise(id, 6), 4326),
            st_addband(st_makeemptyraster(4, 4, 0, 0, 1), '16BUI'::text, id)
            """,
        change: "shape = st_translate(shape, 1, 1)",
        queries: [
            IndexQuery(
                index: "items_gist",
                sql: "select id, st_value(tile, 1, 1) from items where st_intersects(shape, \(area)) "
                    + "order by id + 0"),
            IndexQuery(
                index: "items_spgist", sql: "select id from items where spot && \(area) order by id + 0"),
            IndexQuery(
                index: "items_geography",
                sql: "select id from items where st_dwithin(place, 'point(20 20)', 1e6) order by id + 0"),
        ],
        update: "select postgis_extensions_upgrade()")

    /// Both indexes are approximate. The database's settings make them search widely enough to be exact.
    static let pgvector = ExtensionSample(
        name: "vector",
        schema: [
            "create table items (id int primary key, batch int, embedding vector(4))",
            "create index items_hnsw on items using hnsw (embedding vector_l2_ops)",
            "create index items_ivfflat on items using ivfflat (embedding vector_ip_ops) with (lists = 10)",
            "alter database vector set hnsw.ef_search = 1000",
            "alter database vector set ivfflat.probes = 10",
        ],
        values: "array[noise(id, 1), noise(id, 2), noise(id, 3), noise(id, 4)]",
        change: "embedding = array[noise(id, 5), noise(id, 6), noise(id, 7), noise(id, 8)]",
        queries: [
            IndexQuery(
                index: "items_hnsw",
                sql: "select id from items order by embedding <-> '[0.5, 0.4, 0.6, 0.3]' limit 50"),
            IndexQuery(
                index: "items_ivfflat",
                sql: "select id from items order by embedding <#> '[0.5, -0.4, 0.6, 0.3]' limit 50"),
        ],
        update: "alter extension vector update")

    /// A batch spans a week, so each batch creates new chunks.
    static let timescaleDB = ExtensionSample(
        name: "timescaledb",
        schema: [
            "create table items (id int, batch int, at timestamptz not null, reading float8)",
            "select create_hypertable('items', by_range('at', interval '2 days'))",
            "create index items_reading on items (reading)",
        ],
        values: "timestamptz '2024-01-01 00:00Z' + id * interval '10 min', noise(id, 1)",
        change: "reading = noise(id, 2)",
        queries: [
            IndexQuery(
                index: "_chunk_items_at_idx",
                sql: "select extract(epoch from time_bucket('1 day', at)), sum(id) from items "
                    + "where at > '2024-01-09 12:00Z' group by 1 order by 1"),
            IndexQuery(
                index: "_chunk_items_reading",
                sql: "select id from items where reading < 0.1 order by id + 0"),
        ],
        update: "alter extension timescaledb update")

    static var all: [ExtensionSample] { [postGIS, pgvector, timescaleDB] }
}
