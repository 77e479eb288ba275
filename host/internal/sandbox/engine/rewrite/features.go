package rewrite

import (
	"errors"
	"fmt"
)

// The proposals that the engine does not support, as FeatureError names them.
const (
	atomics          = "atomic instructions"
	collectedTypes   = "garbage-collected types"
	compactImports   = "compact imports"
	exceptions       = "exceptions"
	memory64         = "64-bit memories"
	multipleMemories = "multiple memories"
	pageSizes        = "custom page sizes"
	relaxedSIMD      = "relaxed SIMD instructions"
	stackSwitching   = "instructions that switch stacks"
	tailCalls        = "tail calls"
	threads          = "threads"
	typedReferences  = "typed references"
	unknownConstants = "extended constants that read imported globals"
	wideArithmetic   = "wide arithmetic instructions"
)

const (
	withoutThreads = "leave out -pthread and -matomics, and choose a target without -threads in its name"
	withoutGC      = "give wasm-opt --disable-gc; a language that needs them, such as Kotlin or Dart, cannot run here"
)

// remedies say how to build a module without each proposal.
var remedies = map[string]string{
	atomics:        withoutThreads,
	collectedTypes: withoutGC,
	compactImports: "give wasm-opt --disable-compact-imports",
	exceptions: "in C++ use -fno-exceptions in place of -fwasm-exceptions, in Rust -C panic=abort, " +
		"and in Emscripten -sSUPPORT_LONGJMP=0",
	memory64:         "choose a target that begins with wasm32, and leave out Emscripten's -sMEMORY64",
	multipleMemories: "give wasm-opt --multi-memory-lowering",
	pageSizes:        "leave out the linker's --page-size",
	relaxedSIMD:      "use -mno-relaxed-simd, in Rust -C target-feature=-relaxed-simd",
	stackSwitching:   "give wasm-opt --disable-stack-switching, and use its --asyncify",
	tailCalls:        "use -mno-tail-call, in Rust -C target-feature=-tail-call, and give wasm-opt --disable-tail-call",
	threads:          withoutThreads,
	typedReferences:  withoutGC,
	unknownConstants: "link without -shared and -pie, or use -mno-extended-const",
	wideArithmetic:   "use -mno-wide-arithmetic, in Rust -C target-feature=-wide-arithmetic",
}

// beyondError is about a module that may be valid, but exceeds a limit of this package.
type beyondError string

func (e beyondError) Error() string { return string(e) }
func (e beyondError) Unwrap() error { return ErrMalformed }

// Explain turns an error of this package into a sentence for the module's author.
func Explain(err error) string {
	if feature, ok := errors.AsType[*FeatureError](err); ok {
		return fmt.Sprintf("%v: %s", feature, remedies[feature.Name])
	}
	if refusal, ok := errors.AsType[refusalError](err); ok {
		return refusal.Error()
	}
	if _, ok := errors.AsType[beyondError](err); ok {
		return fmt.Sprintf("the module is beyond what this host allows: %v", err)
	}
	if errors.Is(err, ErrUnknown) {
		return fmt.Sprintf("the module is damaged, or needs more than WebAssembly 2.0 (in clang, -mcpu=lime1 stays within that): %v", err)
	}
	return fmt.Sprintf("not a valid module: %v", err)
}
