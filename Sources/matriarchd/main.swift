import Glibc

// This file holds only the call, because a closure made here would belong to the main actor and trap on other
// threads. `exit` would run OpenSSL's exit handler, which frees locks that a probe's thread may still take.
_exit(Program.run(Array(CommandLine.arguments.dropFirst())))
