import Glibc

// This file is the entry point of `matriarchd`. It holds only this call, because a closure created here would
// belong to the main actor and would trap when run on another thread.
//
// The process ends with `_exit`, because `exit` would run the exit handlers of libraries such as OpenSSL
// while other threads still use those libraries.
_exit(AgentProgram.run(Array(CommandLine.arguments.dropFirst())))
