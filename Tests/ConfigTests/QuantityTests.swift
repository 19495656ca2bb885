import Config
import Testing

@Suite struct QuantityTests {
    @Test func noDurationOfMoreThanTenYearsIsTaken() {
        #expect(UnitValueFormat.parsed("3650d") == UnitValueFormat.longest)
        #expect(UnitValueFormat.text(UnitValueFormat.longest) == "3650d")
        for text in ["3651d", "106751d", "200000d", "50000000000d"] {
            #expect(UnitValueFormat.parsed(text) == nil, "\(text)")
        }
    }
}
