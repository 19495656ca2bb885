import Glibc

// This file holds only the call, because a closure made here would belong to the main actor and trap on other
// threads. `exit` would run the exit handlers of libraries such as OpenSSL, which other threads still use.
_exit(Program.run(Array(CommandLine.arguments.dropFirst())))
