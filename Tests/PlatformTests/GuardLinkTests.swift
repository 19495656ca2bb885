import Glibc
import Platform
import TestSupport
import Testing

/// What came over a link, in order.
private final class Transcript {
    var lines: [String] = []
}

/// The control thread's connection to the guard.
@Suite(.requiresPostgres, .serialized) struct GuardLinkTests {
    private let loop: EventLoop
    private let transcript = Transcript()

    init() throws { loop = try EventLoop() }

    private func link(to node: GuardedPostgres, until last: String) throws -> AsyncGuardClient {
        func note(_ line: String) {
            transcript.lines.append(line)
            if line == last { loop.stop() }
        }
        return try AsyncGuardClient(loop: loop, socketPath: node.program.socketPath) { event in
            note("event \(event.kind) \(event.state.mode)")
        } onClosed: { failure in
            note("closed \(failure)")
        }
    }

    private func send(_ request: GuardRequest, over link: AsyncGuardClient, seconds: Double = 20) {
        link.send(request, timeout: .seconds(seconds)) { [transcript] result in
            switch result {
            case .success(.done(let state)): transcript.lines.append("done \(state.mode)")
            case .success(.pending): transcript.lines.append("pending")
            case .success(.refused(_, let reason, _)): transcript.lines.append("refused \(reason)")
            case .failure(let failure): transcript.lines.append("failed \(failure)")
            }
        }
    }

    private func runLoop(seconds: Double = 30) {
        let timer = loop.at(inSeconds(seconds)) { [loop] in
            Issue.record("the loop was not stopped by what was waited for")
            loop.stop()
        }
        loop.run()
        loop.cancel(timer)
    }

    @Test func answersComeInTheOrderOfTheirRequestsAndEventsBetween() throws {
        let node = try GuardedPostgres(standby: false)
        let fenced = "event fenced(reason: \"deadline\") stopped"
        let link = try link(to: node, until: fenced)
        send(.hello(session: 5), over: link)
        send(.renew(epoch: 1, deadline: inSeconds(60)), over: link)
        send(.arm(epoch: 1, deadline: inSeconds(3)), over: link)
        send(.state, over: link)
        runLoop()
        link.close()
        #expect(
            transcript.lines == [
                "done stopped", "refused unarmed", "done primary", "done primary", fenced,
            ])
    }

    @Test func aGuardThatDoesNotAnswerIsGivenUpInTime() throws {
        let node = try GuardedPostgres(standby: false)
        let link = try link(to: node, until: "closed matriarch-guard does not answer")
        send(.hello(session: 5), over: link)
        try node.process.signal(SIGSTOP)
        send(.state, over: link, seconds: 0.3)
        send(.state, over: link, seconds: 3600)
        runLoop()
        #expect(link.guardProcess == nil)
        // The hello may have been answered before the guard was stopped, or not.
        #expect(
            transcript.lines.suffix(3) == [
                "failed matriarch-guard does not answer", "failed matriarch-guard does not answer",
                "closed matriarch-guard does not answer",
            ])
        try node.process.signal(SIGCONT)
    }

    @Test func anAnswerThatCameWhileWeWereHeldUpCounts() throws {
        let node = try GuardedPostgres(standby: false)
        let link = try link(to: node, until: "closed matriarch-guard does not answer")
        // The loop will find its timer ready before the socket.
        loop.at(.zero) {}
        let other = try GuardSession(
            socketPath: node.program.socketPath, session: nil,
            timeout: .seconds(60))
        link.send(.hello(session: 5), timeout: .zero) { [loop] _ in loop.stop() }
        // The guard serves all in each of its rounds: after two it has answered the link.
        for _ in 0..<2 { _ = try other.request(.state, timeout: .seconds(60)) }
        runLoop()
        #expect(link.guardProcess != nil, "\(transcript.lines)")
    }

    @Test func aGuardThatStoodStillWithTheAgentGetsTimeToAnswer() throws {
        let node = try GuardedPostgres(standby: false)
        let link = try link(to: node, until: "closed matriarch-guard does not answer")
        let other = try GuardSession(socketPath: node.program.socketPath, session: nil)
        try node.process.signal(SIGSTOP)
        link.send(.hello(session: 5), timeout: .seconds(-1)) { [loop] _ in loop.stop() }
        loop.after(.zero) {
            kill(node.process.pid, SIGCONT)
            for _ in 0..<2 { #expect(throws: Never.self) { try other.expectDone(.state) } }
        }
        runLoop()
        #expect(link.guardProcess != nil, "\(transcript.lines)")
    }

    @Test func theGuardsDeathFailsWhatWaitsAndIsToldOnce() throws {
        let node = try GuardedPostgres(standby: false)
        let closed =
            "closed there is no connection to matriarch-guard (matriarch-guard closed the connection)"
        let link = try link(to: node, until: closed)
        try node.process.signal(SIGKILL)
        runLoop()
        send(.state, over: link)
        loop.at(inSeconds(0.05)) { [loop] in loop.stop() }
        loop.run()
        #expect(
            transcript.lines == [
                closed,
                "failed there is no connection to matriarch-guard "
                    + "(the connection to matriarch-guard had already been lost)",
            ])
    }

    @Test func withoutAGuardThereIsNoLink() throws {
        let directory = try TemporaryDirectory()
        #expect(throws: GuardFailure.self) {
            try AsyncGuardClient(
                loop: loop, socketPath: GuardLaunchCommand.socketPath(runtimeDirectory: directory.path),
                onEvent: { _ in },
                onClosed: { _ in })
        }
    }
}
