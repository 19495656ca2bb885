import Lab
import TestSupport
import Testing

@Suite(
    "The programs, on the files of Debian's Patroni", .tags(.migration), .requiresPostgres,
    .requiresTools("patroni"),
    .requiresPrograms("matriarch", "matriarchd"))
struct ImportMovingTests {
    private static let examples = "/usr/share/doc/patroni/examples/"

    /// The template is filled in as `pg_createconfig_patroni` does it.
    private static let template = """
        sed -e "s|@DCS_CONFIG@|etcd: {host: 127.0.0.1}|; s|@VERSION@|$2|g; s|@CLUSTER@|main|g" \
            -e "s|@HOSTIP@|127.0.0.1|; s|@API_PORT@|8008|; s|@PORT@|5432|; s|@DATADIR_BASE@|$3|" \
            -e "s|@[A-Z_]*@|x|g; /bin_dir/d" "$1"
        """

    @Test(arguments: ["postgres0.yml", "postgres1.yml", "postgres2.yml", "/etc/patroni/config.yml.in"])
    func checkConfigAcceptsWhatImportPrints(name: String) throws {
        let directory = try TemporaryDirectory("import")
        let words =
            name.hasPrefix("/")
            ? ["sh", "-c", Self.template, "sh", name, "15", directory.path]
            : ["sh", "-c", "zcat -f \"$0\"*", Self.examples + name]
        let file = try directory.write(try Tool.run(words), to: "patroni.yml")
        let command = [BuiltPrograms.path("matriarch"), "import", "patroni", file]
        let text = try Tool.run(command)
        #expect(text.contains("\nhttp_port = 80") && !text.contains("== Unknown"), "\(text)")
        #expect(!text.contains("rep-pass") && !text.contains("zalando"))
        let ours = try directory.write(
            text + "\npostgres_bin_directory = '\(ChosenPostgres.bin)'\n", to: "matriarch.conf")
        try Tool.run([BuiltPrograms.path("matriarchd"), "--check-config", "--config", ours])
        #expect(try !Tool.run(command + ["--json"]).contains(#""synchronous_mode":"#))
        let refused = try Tool.attempt([BuiltPrograms.path("matriarch"), "import", "repmgr", file])
        #expect(refused.status == 1 && refused.output.isEmpty && refused.error.contains("patroni.yml:1"))
    }
}
