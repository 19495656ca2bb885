import Lab
import TestSupport

/// A client that runs a statement and cancels it inside TLS. Debian 12's libpq, which the tests link, cannot.
struct CancellingClient: CustomStringConvertible {
    /// Words that the program below knows: `libpq`, `3.2`, `direct`, `tls1.2`, `cipher=NAME`, `split=BYTES`.
    /// With `storm` it cancels again and again, from before the statement on. With `after=FILE` it creates
    /// `FILE.ready` when the statement waits, and cancels it once `FILE` exists.
    let manner: String
    /// Has OpenSSL pad the records of TLS 1.3 to a multiple of so many bytes.
    var padding = 0

    var description: String { "\(manner), padding \(padding)" }

    /// Runs `sql` through one endpoint, and cancels it through another once it waits for `event`.
    ///
    /// - Returns: `done`, `error SQLSTATE`, or `closed`; `not cancelled` when it still waits after 15 s.
    func cancel(_ sql: String, waitingFor event: String, at endpoint: Endpoint, through other: Endpoint)
        throws -> String
    {
        let room = try TemporaryDirectory("cancel")
        let settings = """
            openssl_conf = start\n[start]\nssl_conf = ssl\n[ssl]\nsystem_default = all
            [all]\nRecordPadding = \(padding)\n
            """
        try Machine().write(settings, to: room.file("openssl.cnf"))
        // The library of 19 needs a newer glibc than Python has here.
        let installation = try ChosenPostgres.major > 18 ? PostgresInstallation.installed(18) : .chosen()
        let library = installation.bin + "/../lib/libpq.so.5"
        let said = try Tool.run([
            "env", "OPENSSL_CONF=\(room.file("openssl.cnf"))", "/usr/bin/python3", "-Sc", Self.program,
            manner, library, endpoint.address, other.address, endpoint.user, endpoint.password, sql, event,
        ])
        return withExtendedLifetime(room) { String(said.dropLast()) }
    }

    private static let program = #"""
        import base64, ctypes, hashlib, hmac, os, select, socket, ssl, struct, sys, threading, time
        manner, library, host, other, user, password, sql, event = sys.argv[1:]
        words = dict(word.partition('=')[::2] for word in manner.split())

        def connect(host, words):
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            if 'tls1.2' in words: context.maximum_version = ssl.TLSVersion.TLSv1_2
            if 'cipher' in words: context.set_ciphers(words['cipher'])
            plain = socket.create_connection((host, 5432), timeout=15)
            if 'direct' in words:
                context.set_alpn_protocols(['postgresql'])
            else:
                plain.sendall(struct.pack('!II', 8, 80877103))
                assert plain.recv(1) == b'S'
            return context.wrap_socket(plain)

        class Session:
            def __init__(self, minor=0, more='database\0postgres'):
                self.line = connect(host, {})
                self.file = self.line.makefile('rb')
                self.send(b'', struct.pack('!HH', 3, minor) + f'user\0{user}\0{more}\0\0'.encode())
                self.until(b'R')
                first = b'n=,r=abcdefghijklmnop'
                self.send(b'p', b'SCRAM-SHA-256\0' + struct.pack('!I', len(first) + 3) + b'n,,' + first)
                challenge = self.until(b'R')[4:]
                nonce, salt, rounds = (part[2:] for part in challenge.split(b','))
                salted = hashlib.pbkdf2_hmac('sha256', password.encode(), base64.b64decode(salt), int(rounds))
                key, last = hmac.digest(salted, b'Client Key', 'sha256'), b'c=biws,r=' + nonce
                said = b','.join([first, challenge, last])
                mask = hmac.digest(hashlib.sha256(key).digest(), said, 'sha256')
                self.send(b'p', last + b',p=' + base64.b64encode(bytes(a ^ b for a, b in zip(key, mask))))
                self.key = self.until(b'K')
                self.until(b'Z')
            def send(self, kind, body): self.line.sendall(kind + struct.pack('!I', len(body) + 4) + body)
            def until(self, wanted):
                while head := self.file.read(5):
                    body = self.file.read(struct.unpack('!I', head[1:])[0] - 4)
                    if head[:1] == wanted: return body
                    if head[:1] == b'E': raise RuntimeError(body.split(b'\0C')[1][:5].decode())
                raise EOFError
            def ask(self, text): self.send(b'Q', text.encode() + b'\0')

        def until_it_waits(process):
            # This login has 44 bytes, as a cancel of protocol 3.2 has.
            watch, end = Session(more='application_name\0abc'), time.monotonic() + 30
            while time.monotonic() < end:
                watch.ask(f"select from pg_stat_activity where pid = {process} and wait_event = '{event}'")
                if watch.until(b'C') == b'SELECT 1\0': return
                time.sleep(0.01)
            sys.exit('the statement does not wait')

        def by_hand():
            session = Session(2 if '3.2' in words else 0)
            packet = struct.pack('!II', len(session.key) + 8, 80877102) + session.key
            def cancel():
                line, step = connect(other, words), int(words.get('split', len(packet)))
                for start in range(0, len(packet), step): line.sendall(packet[start:start + step])
                return line
            def storm():
                while True: cancel().recv(1)
            if 'storm' in words:
                for _ in range(3): threading.Thread(target=storm, daemon=True).start()
                cancel().recv(1)
            session.ask(sql)
            if 'storm' not in words:
                until_it_waits(struct.unpack('!I', session.key[:4])[0])
                if 'after' in words:
                    open(words['after'] + '.ready', 'w').close()
                    end = time.monotonic() + 120
                    while not os.path.exists(words['after']) and time.monotonic() < end: time.sleep(0.01)
                line = cancel()
            try: session.until(b'C')
            except RuntimeError as error: return f'error {error}'
            except TimeoutError: return 'not cancelled'
            except (EOFError, OSError): return 'closed'
            return 'done'

        def by_libpq():
            pq, pointer = ctypes.CDLL(library), ctypes.c_void_p
            for name in ('PQconnectdb', 'PQcancelCreate', 'PQgetResult'): getattr(pq, name).restype = pointer
            pq.PQresultErrorField.restype = ctypes.c_char_p
            where = f'host={host} user={user} password={password} dbname=postgres sslmode=require'
            if '3.2' in words: where += ' max_protocol_version=3.2'
            if 'direct' in words: where += ' sslnegotiation=direct'
            session = pointer(pq.PQconnectdb(where.encode()))
            assert pq.PQsendQuery(session, sql.encode())
            until_it_waits(pq.PQbackendPID(session))
            pq.PQcancelBlocking(pointer(pq.PQcancelCreate(session)))
            if not select.select([pq.PQsocket(session)], [], [], 15)[0]: return 'not cancelled'
            result = pointer(pq.PQgetResult(session))
            if pq.PQresultStatus(result) in (1, 2): return 'done'
            state = pq.PQresultErrorField(result, ord('C'))
            return f'error {state.decode()}' if state else 'closed'

        print(by_libpq() if 'libpq' in words else by_hand(), flush=True)
        os._exit(0)
        """#
}
