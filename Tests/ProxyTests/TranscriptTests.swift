import Platform
import Testing

@testable import Proxy

/// What the proxy concludes from the messages of a kept session.
@Suite struct TranscriptTests {
    private static func query(_ text: String) -> [UInt8] { ProtocolMessage("Q", [UInt8](text) + [0]).bytes }
    private static func parse(_ name: String, _ text: String) -> [UInt8] {
        ProtocolMessage("P", [UInt8]("\(name)\0\(text)\0\0\0")).bytes
    }
    private static func bind(_ statement: String, _ value: String = "") -> [UInt8] {
        let head = [UInt8]("\0\(statement)\0\0\0\0\u{1}")
        return ProtocolMessage("B", head + UInt32(value.utf8.count).bigEndianBytes + value.utf8 + [0, 0])
            .bytes
    }

    /// Messages by their types. `I` and `T` stand for ReadyForQuery with that status.
    private static func messages(_ types: String) -> [UInt8] {
        types.unicodeScalars.flatMap {
            "IT".unicodeScalars.contains($0)
                ? ProtocolMessage("Z", [UInt8($0.value)]).bytes : ProtocolMessage($0).bytes
        }
    }

    /// Takes turns, the client first, after a login. Each byte comes alone, and then all at once.
    private func transcripts(_ turns: [UInt8]...) -> [SessionProtocolState] {
        [1, 1 << 30].map { size in
            var transcript = SessionProtocolState()
            for (index, turn) in ([ProtocolMessage("R", [0, 0, 0, 0]).bytes + Self.messages("I")] + turns)
                .enumerated()
            {
                for start in stride(from: 0, to: turn.count, by: size) {
                    turn[start...].prefix(size).withUnsafeBytes {
                        if index % 2 == 0 {
                            transcript.handleServerBytes($0)
                        } else {
                            _ = transcript.handleClientBytes($0)
                        }
                    }
                }
            }
            return transcript
        }
    }

    @Test(arguments: [
        ("Q", "CI", "", "", true), ("Q", "CT", "", "", false), ("QQ", "CI", "", "", false),
        ("PBEH", "12C", "", "", false), ("PBEH", "12C", "S", "I", true),
        ("PBESPBES", "12CI12C", "", "", false),
        // A Sync alone is answered, or during COPY ignored.
        ("S", "I", "Q", "", false), ("SQ", "I", "", "", false), ("PBES", "12G", "dcS", "CI", true),
        ("PBES", "12GEI", "dcSQ", "I", false), ("Q", "G", "dfS", "EII", true),
        // A notification is no answer.
        ("SQ", "ANI", "", "", false), ("Q", "CIA", "", "", true),
    ])
    func aSessionIsIdleWhenAllIsAnswered(
        _ first: String, _ answer: String, _ second: String, _ secondAnswer: String, isIdle: Bool
    ) {
        let turns = [first, answer, second, secondAnswer].map(Self.messages)
        for transcript in transcripts(turns[0], turns[1], turns[2], turns[3]) {
            #expect(transcript.flow.isIdle == isIdle && !transcript.flow.isCountUnreliable)
        }
    }

    @Test(arguments: [
        ("", "", "QQ", 0), ("Q", "CT", "QQ", 1), ("Q", "CT", "PBESP", 4), ("PB", "", "ESP", 2),
        ("Q", "G", "dcQ", 2),
        ("Q", "", "Q", 0),
    ])
    func aHoldStopsBeforeTheNextTransaction(_ sent: String, _ answer: String, _ next: String, passed: Int) {
        for var transcript in transcripts(Self.messages(sent), Self.messages(answer)) {
            let count = Self.messages(next).withUnsafeBytes {
                transcript.handleClientBytes($0, holding: true)
            }
            #expect(count == 5 * passed)
        }
    }

    @Test(arguments: [
        ("set app.a = 1; SET LOCAL App.B to 2", ["app.a", "app.b"]),
        (#"set session "app"."a" = 1"#, ["app.a"]),
        ("select pg_catalog.set_config(E'a.b.c', 'x.y', false), current_setting($$a.d$$)", ["a.b.c", "a.d"]),
        ("update t set a = 'x.y', b = 1.5 offset 2.0", []), ("set work_mem = 1; select a.b", []),
        ("set a$1.b$c = 1", ["a$1.b$c"]),
        ("reset app.a; reset all", ["app.a"]),
        ("/* ' */ set /* a /* b */ */ app -- c\n . a = 1", ["app.a"]),
        ("set session.a = 1; set local.b = 1", ["session.a", "local.b"]),
        (#"select '\', e'\'', $a$ $$ ' $a$, "'"; set "app.a" = 1"#, ["app.a"]),
        (
            "select set_config(cast('a.a' as text), f(1, 2), false), set_config(text 'a.'\n'b', '', false)",
            ["a.a", "a.b"]
        ),
        (
            "do $$ declare q text := 'set a.a'; begin execute q || '=1'; "
                + "q := q || 'b'; execute q || '=1'; end $$",
            ["a.a", "a.ab"]
        ),
        (
            "do $$ declare q text := 'set a.a'; begin if x then q := 'set a.b'; end if; "
                + "execute q || 'c=1'; end $$",
            ["a.ac", "a.bc"]
        ),
        ("do 'begin if true then execute ''set a.a = '' || x; end if; end'", ["a.a"]),
    ])
    func namesOfCustomSettingsAreFound(_ text: String, names: [String]) {
        for transcript in transcripts(Self.query(text)) + transcripts(Self.parse("s", text)) {
            #expect(transcript.settings.names == Set(names.map { [UInt8]($0) }))
        }
    }

    @Test(arguments: [
        "select set_config(k, v, false) from t", "select set_config('a.' || k, v, true and x)",
        "select set_config('a.bc'::varchar(3), '', false)", #"select set_config(e'a\x2eb', '', false)"#,
        #"select set_config(U&'a\002eb', '', false)"#, #"set U&"a\002eb" = 1"#,
        "select set_config('a.b', set_config(k, '', false), true)",
        #"select "set_config" /**/ (k, v, "true")"#,
        "prepare p as select set_config($1, '', false)", "do $$ begin execute 'set ' || k || ' = 1'; end $$",
        "do $$ declare q text := 'select 1'; begin select x into q; execute q; end $$",
        "do $$ declare q text; begin q := 'se'; q := q || 't a.' || k; execute q; end $$",
        "do $$ begin execute format('select set_config(%L, %L, false)', k, v); end $$",
        "do $$ begin execute format('select s.%I(1)', f); end $$", "do language plperl $$ 1 $$",
        "do $$ begin execute 'select (' || x || ') from t'; end $$",
        "select query_to_xml(q, true, true, '')", "load 'auto_explain'", "select dblink_connect('')",
        "create function f(k text) returns text as 'select set_config(k, k, false)'; drop function f",
    ])
    func whatCannotBeKnownStopsAMove(_ text: String) {
        for transcript in transcripts(Self.query(text)) + transcripts(Self.parse("s", text)) {
            #expect(transcript.settings.hazards.obstacle != nil)
        }
    }

    @Test(arguments: [
        "select set_config(k, v, true), set_config(k, v, 't'::boolean), current_setting(k) from t",
        "select 'set_config(k, v, false)', set_config, load -- set_config(k, v, false)",
        "select pg_catalog.set_config('search_path', x, false)",
        "set session characteristics as transaction read only",
        "insert into t values (1) on conflict do update set a = 'x'; execute p (1)",
        "do $$ begin execute format('set local a.%I = 1', k); end $$",
        "do $$ begin execute 'set role ' || r; end $$ language plpgsql",
        "do $$ begin execute format('insert into %I.%I (a) values (%L)', s, t, v) using x; end $$",
        "do $$ declare q text; begin q := 'update ' || t; q := q || ' set a = 1'; execute q; end $$",
        "do $$ begin execute format('select %I from %s where a = %s', c, t, n); end $$",
        "create trigger t after insert on t for each row execute function f()", "select 'never closed",
    ])
    func ordinaryStatementsStopNoMove(_ text: String) {
        for transcript in transcripts(Self.query(text)) + transcripts(Self.parse("s", text)) {
            #expect(transcript.settings.hazards.obstacle == nil)
        }
    }

    @Test(arguments: [
        "if x then q := q || 'b'; else q := q || 'c'; end if; execute q",
        "case x when 1 then q := q || 'b'; else q := q || 'c'; end case; execute q",
        "while x loop q := q || 'b'; end loop; execute q",
        "begin q := q || f(); exception when others then q := q || 'c'; end; execute q",
        "<<b>> begin exit b when x; q := q || 'b'; end; q := q || 'c'; execute q",
        "declare q text := 'set a.b'; begin null; end; q := q || 'c'; execute q",
        "declare s alias for q; begin s := s || 'b'; end; execute q", "top.q := q || 'b'; execute q",
        "select 1, 'set a.b' into top.r, top.q; execute q", "call change(q); execute q",
        "get stacked diagnostics q = message_text; execute q", "r := q || 'b'; execute r",
        "r := 't; ' || q; execute 'table ' || r", "r := 't; ' || q; execute format('table %s', r)",
        "x := 't; ' || q; execute 'table ' || x", "$1 := 't; ' || q; execute 'table ' || x",
        "execute 'table ' || x[1]", "execute 'table ' || f()", "execute format('table %s', f())",
        "execute 'table t' || case when x then '; set a.' || 'b = 1' end", "execute 'select 1, ' || x",
        "execute 'select set_' || x", "execute 'select from t ' || x",
    ])
    func sqlThatIsBuiltInPiecesStopsAMove(_ body: String) {
        let text = "do $$ <<top>> declare q text := 'set a.a'; r text; begin \(body); end $$"
        #expect(transcripts(Self.query(text)).allSatisfy { $0.settings.hazards.obstacle == .computedSetting })
    }

    @Test func aCallWithoutABindStopsAMove() {
        let executed = Self.parse("s", "select set_config($1, '', false)") + Self.query("execute s ('a.b')")
        let call = { (function: UInt32) in ProtocolMessage("F", function.bigEndianBytes).bytes }
        for (bytes, hazards) in [
            (executed, SessionStateHazards.computedName), (call(2078), .computedName),
            (call(20000), .anyFunction),
            (call(952), SessionStateHazards()),
        ] {
            #expect(transcripts(bytes).allSatisfy { $0.settings.hazards == hazards })
        }
    }

    /// In SJIS the second byte of ア looks like `A`, and that of ァ like `@`.
    @Test(
        arguments: [
            ("set app.~A = 1", true), ("set ~@.b = 1", true), ("select set_config('a.~A', '', false)", true),
            ("set app.b = '~A~@'", false), ("select ~A, ~@ from t", false),
        ])
    func aSettingWithAJapaneseNameEndsASessionInSJIS(statement: String, isEnded: Bool) {
        let report = ProtocolMessage("S", [UInt8]("client_encoding\0SJIS\0")).bytes
        let query = Self.query(statement).map { $0 == UInt8(ascii: "~") ? 0x83 : $0 }
        for transcript in transcripts([], report, query) {
            #expect(transcript.hazards.obstacle == (isEnded ? .computedSetting : nil))
        }
    }

    @Test func backslashesAreReadAsTheServerDoes() {
        let report = ProtocolMessage("S", [UInt8]("standard_conforming_strings\0off\0")).bytes
        for transcript in transcripts([], report, Self.query(#"select '\''; set a.b = 1"#)) {
            #expect(transcript.settings.names == [[UInt8]("a.b")])
        }
    }

    @Test func aNameMayBeAParameter() {
        let statements = Self.parse("s", "select set_config($1, '', false)") + Self.parse("t", "select $1")
        for transcript in transcripts(statements + Self.bind("s", "app.a") + Self.bind("t", "app.b")) {
            #expect(transcript.settings.names == [[UInt8]("app.a")])
        }
    }

    @Test func tooManyNamesAreNotForgottenSilently() {
        let text = (0...ProxyLimits.settingNames).map { "set app.a\($0) = 1;" }.joined()
        for transcript in transcripts(Self.query(text)) { #expect(transcript.settings.isIncomplete) }
    }

    @Test func theUnnamedStatementIsKnownOnlyWhileItIsCertain() {
        let parse = Self.parse("", "select")
        #expect(transcripts(parse).allSatisfy { $0.unnamed == .known(Array(parse[5...])) })
        #expect(transcripts(parse, Self.messages("E")).allSatisfy { $0.unnamed == .unknown })
        #expect(transcripts(parse + Self.query("")).allSatisfy { $0.unnamed == .none })
        for (next, isNeeded) in [
            (Self.bind(""), true), (Self.bind("s"), false), (parse + Self.bind(""), false),
        ] {
            var transcript = transcripts()[0]
            transcript.unnamed = .lost
            next.withUnsafeBytes { _ = transcript.handleClientBytes($0) }
            #expect(transcript.needsLostStatement == isNeeded)
        }
    }

    @Test func anImpossibleLengthEndsAllKnowledge() {
        for transcript in transcripts([UInt8(ascii: "Q"), 0, 0, 0, 3] + Self.messages("S")) {
            #expect(transcript.flow.isCountUnreliable && !transcript.flow.isIdle)
        }
    }

    /// The exchange is the example of RFC 7677.
    @Test func aLoginIsRepeatedOnlyWithItsOwnPassword() throws {
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
        let offer = ProtocolMessage("R", [0, 0, 0, 10] + "SCRAM-SHA-256\0\0".utf8)
        var first = FirstLogin()
        first.handle(fromServer: offer)
        first.handle(
            fromClient: ProtocolMessage(
                "p", [UInt8]("SCRAM-SHA-256\0\0\0\0 n,,n=user,r=rOprNGfwEbeRWgbNEkqO")))
        first.handle(
            fromServer: ProtocolMessage(
                "R", [0, 0, 0, 11] + "r=\(nonce),s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096".utf8))
        #expect(!first.canBeRepeated)
        first.handle(
            fromClient: ProtocolMessage(
                "p", [UInt8]("c=biws,r=\(nonce),p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")))
        let (stored, server) = (
            "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=", "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
        )
        func prove(_ keys: String, isStranger: Bool = false) throws(SessionObstacle) -> RepeatedLogin {
            var login = RepeatedLogin(
                first, verifier: SCRAMVerifier(keys), binding: [], isStranger: isStranger)
            let own = try login.answer(offer).suffix(38)
            _ = try login.answer(ProtocolMessage("R", [0, 0, 0, 11] + own + "more,s=c2FsdA==,i=1".utf8))
            return login
        }
        #expect(throws: SessionObstacle.passwordChanged) { try prove("\(server):\(server)") }
        #expect(throws: SessionObstacle.loginRefused) { try prove("\(stored):\(server)", isStranger: true) }
        // A server that does not know the password gets no further.
        for answer in [[0, 0, 0, 0], [0, 0, 0, 12] + "v=\(server)".utf8, [0, 0, 0, 3]] as [[UInt8]] {
            var login = try prove("\(stored):\(server)")
            #expect(throws: SessionObstacle.loginRefused) { try login.answer(ProtocolMessage("R", answer)) }
        }
    }
}
