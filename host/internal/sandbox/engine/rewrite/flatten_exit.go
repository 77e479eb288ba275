package rewrite

import "slices"

// A command's exit code is its outcome, but WASI 0.2 passes on only whether the code is 0. So exit(12), a dead letter, would
// become a retry. The code gets lost in two places of wasi-libc, which Rust uses too: in _Exit, and after main has
// returned. The flattener finds both, and gives the code to the adapter first. If it does not find them, the adapter says in
// the error text that the code was lost.

// maxExit is the size in bytes up to which a function may be _Exit.
const maxExit = 128

// keepExitCodes lets an instance of the guest pass its exit codes to the adapter.
func (f *flattener) keepExitCodes(in *instance, exports map[string]*entity) {
	keep := f.served[adapterExitCode]
	funcs := in.spaces[KindFunction]
	canExit := slices.ContainsFunc(funcs[:len(in.funcImports)], func(e *entity) bool { return f.exits[e] })
	exitType, mainType := f.intern(fromI32), f.intern(toI32)
	for i := range in.funcs {
		index := len(in.funcImports) + i
		switch e := funcs[index]; {
		case e.typ == exitType && (e.name == "_Exit" || (e.name == "" && canExit && f.isExit(in, &in.funcs[i]))):
			in.prologues[&in.funcs[i]] = keep
		case e.typ == mainType && (e.name == mainExport || e == exports[mainExport]):
			funcs[index] = &entity{kind: KindFunction, typ: mainType, body: f.tap(e, keep)}
		}
	}
}

// isExit recognises _Exit in a module without names: all it does is to exit with "the parameter is not 0".
func (f *flattener) isExit(in *instance, fn *function) bool {
	code, callee := onlyCall(in, fn)
	if callee >= int64(len(in.funcImports)) { // the binding between C and WASI
		_, callee = onlyCall(in, &in.funcs[callee-int64(len(in.funcImports))])
	}
	if callee < 0 || !f.exits[in.spaces[KindFunction][callee]] {
		return false
	}
	for i, s := range code {
		if begins(code[i:], with(opLocalGet, 0), with(opI32Const, 0), do(opI32Ne)) {
			return true
		}
		if (s.op == opLocalSet || s.op == opLocalTee) && s.n == 0 {
			break
		}
	}
	return false
}

// onlyCall decodes a small function that has no branches and one call. For other functions, callee is -1.
func onlyCall(in *instance, fn *function) (code []step, callee int64) {
	var b body
	if len(fn.code.body) > maxExit || b.decode(in.module, fn) != nil {
		return nil, -1
	}
	callee = -1
	for _, s := range b.code {
		switch {
		case s.op == opCall && callee < 0:
			callee = s.n
		case !traits[s.op].straight && s.op != opUnreachable && s.op != opEnd:
			return nil, -1
		}
	}
	return b.code, callee
}
