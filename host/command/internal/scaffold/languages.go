package scaffold

import "github.com/guesthand/guesthand/host/internal/sandbox/engine"

// Language describes a language for `guesthand new`. The project's files are in templates/NAME, and
// its SDK comes from abi/guest.
type Language struct {
	Name, Title string
	commands    bool   // whether the language can also build the dialect command
	Source      string // the handler's file
	// sdk is the path of the SDK in the project, embedded is the SDK's path in guest.Files, and sdkIs describes the SDK to
	// the user.
	sdk, embedded, sdkIs string
	Needs                string // the tools that the build needs, followed by their Debian packages
	ignore               string // the lines of .gitignore in addition to the line for the module
}

const vendored = "the guest SDK. You can replace this file with a newer version."

// Languages are the values of --lang.
var Languages = []Language{
	{Name: "go", Title: "Go", commands: true, Source: "main.go",
		sdk: "guesthand/guesthand.go", embedded: "go/guesthand.go", sdkIs: "the guest SDK. `guesthand sdk` updates it.",
		Needs: "Go 1.27 or later"},
	{Name: "rust", Title: "Rust", commands: true, Source: "handler.rs", ignore: "target/\n",
		sdk: "guesthand.rs", embedded: "rust/guesthand.rs", sdkIs: "the guest SDK. `guesthand sdk --lang rust` updates it.",
		Needs: "Rust 1.63 or later with its target for WASI: `rustup target add wasm32-wasip1` (Debian: `apt-get install rustc libstd-rust-dev-wasm32`)"},
	{Name: "c", Title: "C", commands: true, Source: "handler.c",
		sdk: "guesthand.h", embedded: "c/guesthand.h", sdkIs: vendored,
		Needs: "clang 14 or later with a C library for WASI: wasi-sdk, `CC=/opt/wasi-sdk/bin/clang` (Debian: `apt-get install clang lld wasi-libc libclang-rt-dev-wasm32`; for a numbered version, `CC=clang-19` and `libclang-rt-19-dev-wasm32`)"},
	{Name: "assemblyscript", Title: "AssemblyScript", commands: true, Source: "handler.ts", ignore: "node_modules/\npackage-lock.json\n",
		sdk: "guesthand.ts", embedded: "assemblyscript/guesthand.ts", sdkIs: vendored,
		Needs: "Node.js and npm, which fetches the compiler (Debian: `apt-get install nodejs npm`)"},
	{Name: "zig", Title: "Zig", commands: true, Source: "handler.zig", ignore: "zig-cache/\n.zig-cache/\nzig-out/\n*.o\n",
		sdk: "guesthand.zig", embedded: "zig/guesthand.zig", sdkIs: vendored,
		Needs: "Zig 0.11 to 0.17 (not in Debian: run `pip install ziglang` and set `ZIG=python-zig`)"},
	{Name: "javascript", Title: "JavaScript", Source: "handler.js", ignore: "node_modules/\n",
		sdk: "guesthand.d.ts", embedded: "javascript/guesthand.d.ts", sdkIs: "the types of the SDK, for your editor. The SDK itself is part of the runtime.",
		Needs: "only guesthand"},
	{Name: "typescript", Title: "TypeScript", Source: "handler.ts", ignore: "node_modules/\n",
		sdk: "guesthand.d.ts", embedded: "javascript/guesthand.d.ts", sdkIs: "the types of everything that a handler can use.",
		Needs: "only guesthand. npm installs packages, and the compiler that checks types"},
	{Name: "python", Title: "Python", Source: "handler.py", ignore: "__pycache__/\n.venv/\npackages/\n",
		sdk: "guesthand/__init__.py", embedded: "python/lib/guesthand/__init__.py",
		sdkIs: "the SDK, for your editor and for tests. `guesthand build` uses its own copy.",
		Needs: "only guesthand. Tests need Python 3.9 or later"},
	{Name: "wat", Title: "WebAssembly text", Source: "handler.wat",
		sdk: "reference.wat", embedded: "wat/handler.wat", sdkIs: "a longer example that uses more of the ABI.",
		Needs: "wat2wasm of wabt (Debian: `apt-get install wabt`)"},
}

func languageNames() []string {
	names := make([]string, len(Languages))
	for i, l := range Languages {
		names[i] = l.Name
	}
	return names
}

// Dialects returns the values of --dialect that the language allows.
func (l Language) Dialects() []engine.Dialect {
	if l.commands {
		return []engine.Dialect{engine.Native, engine.Command}
	}
	return []engine.Dialect{engine.Native}
}
