import Glibc

// This is the entry point of the `matriarch` program. The file must contain only this call, because a closure
// that is created in top-level code belongs to the main actor, and would trap if it ran on another thread.
exit(CommandLineProgram.run(Array(CommandLine.arguments.dropFirst())))
