import Testing

@testable import matriarch

@Suite struct PsqlArgumentsTests {
    private func read(_ line: String) -> PsqlArguments {
        PsqlArguments(line.split(separator: " ").map(String.init))
    }

    @Test(arguments: [
        "shop", "-d shop", "-Atdshop", "--dbname=shop", "--db shop", "-Atc -U shop", "--command x shop",
        "--csv -v a=b shop", "-f - -- shop", "--field-separator-zero shop",
    ])
    func theDatabaseIsFound(line: String) {
        #expect(read(line).database == "shop" && read(line).user == nil && !read(line).namesServer)
    }

    @Test(arguments: ["-U ann", "-XUann", "--user=ann", "shop ann", "-d shop ann"])
    func theUserIsFound(line: String) { #expect(read(line).user == "ann") }

    @Test(arguments: ["-h db", "--port=1", "user=ann", "-d postgresql://db/shop"])
    func anotherServerIsNoticed(line: String) { #expect(read(line).namesServer) }
}
