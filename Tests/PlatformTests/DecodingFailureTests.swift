import FoundationEssentials
import Platform
import Testing

struct DecodingFailureTests {
    private struct Member: Decodable {
        let name: String
        let ports: [Int]
    }

    @Test(
        "a text that can't be decoded is explained by its field, and is not quoted",
        arguments: [
            (#"{"pg1": {"ports": []}}"#, "the field pg1.name is missing"),
            (#"{"pg1": {"name": null, "ports": []}}"#, "the field pg1.name is null"),
            (#"{"pg1": {"name": "a", "ports": [1, "secret"]}}"#, "the field pg1.ports.1 has the wrong type"),
            (#"["secret"]"#, "the JSON value has the wrong type"),
            (#"{"pg1": secret"#, "the text is not valid JSON"),
        ])
    func explained(json: String, explanation: String) throws {
        let error = try #require(throws: DecodingError.self) {
            try JSONDecoder().decode([String: Member].self, from: Data(json.utf8))
        }
        #expect(DecodingFailure.explanation(of: error) == explanation)
    }
}
