package rewrite

// The passes in this file suit any function to wazero's compiler. They assume nothing about the code.

// pointer is one value of a local, in straight code.
type pointer struct {
	since int // the position of the last step that set the local
	first int // the position of the first access through this value; at most since if there is none
}

// sharer makes one bounds check serve all accesses through a pointer in straight code. wazero leaves a check out if
// it has checked the same value with a higher offset. So the highest byte is loaded first: wazero removes that load,
// and keeps its check. An access out of bounds can therefore trap a few instructions early, in the same function.
type sharer struct {
	pointers []pointer // by local
	checks   []check   // by position
	stack    origins
}

// check precedes a step. It covers reach bytes from the address in a local on.
type check struct {
	local, reach uint32
}

// share appends code with shared checks.
func (h *sharer) share(out, code []step, locals int) []step {
	h.pointers = append(h.pointers[:0], make([]pointer, locals)...)
	h.checks = append(h.checks[:0], make([]check, len(code))...)
	h.stack = h.stack[:0]
	straight := 0 // the position of the last branch or call
	for i, s := range code {
		from := h.stack.pass(s.op, i)
		switch {
		case !traits[s.op].straight:
			straight = i
		case s.op == opLocalSet, s.op == opLocalTee:
			h.pointers[s.n].since = i
		case from < 0 || code[from].op != opLocalGet && code[from].op != opLocalTee || s.reach() >= 1<<31:
		case h.pointers[code[from].n].since <= from:
			p := &h.pointers[code[from].n]
			if p.first <= max(p.since, straight) {
				p.first = i
			}
			h.checks[p.first] = check{uint32(code[from].n), max(h.checks[p.first].reach, uint32(s.reach()))}
		}
	}
	for i, s := range code {
		if c := h.checks[i]; c.reach > 0 && int64(c.reach) > s.reach() {
			out = appendCheck(out, int64(c.local), int64(c.reach))
		}
		out = append(out, s)
	}
	return out
}

func appendCheck(out []step, local, reach int64) []step {
	return append(out, with(opLocalGet, local), with(opI32Load8U, reach-1), do(opDrop))
}

// appendUnlikely appends the beginning of code that runs if the value on the stack is not 0, and ends in a branch.
// opEnd must follow it. wazero places the first branch of an if next, with all that it leads to. So the code in the
// else lies out of the way, and the usual path takes no jump.
func appendUnlikely(out []step) []step {
	switch last := &out[len(out)-1]; {
	case traits[last.op].opposite != 0:
		last.op = traits[last.op].opposite
	case last.op == opI32Eqz:
		out = out[:len(out)-1]
	case last.op == opI64Eqz:
		out = append(out[:len(out)-1], do(opI64Const), do(traits[opI64Eq].opposite))
	default:
		out = append(out, do(opI32Eqz))
	}
	return append(out, do(opIf), do(opElse))
}

func compares(op byte) bool { return traits[op].opposite != 0 || op == opI32Eqz || op == opI64Eqz }

// tuneBranches appends code that avoids two weaknesses of wazero. To compare and branch, it needs five instructions
// with most br_if, and two with an if. And after an if without else, it forgets which bounds it has checked.
func tuneBranches(out, code []step) []step {
	var open []step
	for _, s := range code {
		top := len(open) - 1
		switch {
		case opens(s.op):
			open = append(open, s)
		case top < 0:
		case s.op == opElse:
			open[top].op = opElse
		case s.op == opEnd:
			if open[top] == do(opIf) {
				out = append(out, do(opElse))
			}
			open = open[:top]
		case s.op != opBrIf || s.n > int64(top):
		case open[top-int(s.n)] == do(opLoop):
			out = append(out, do(opIf), with(opBr, s.n+1), do(opElse), do(opEnd))
			continue
		case open[top-int(s.n)].size == 0 && compares(out[len(out)-1].op): // without a type, the branch carries no values
			out = append(appendUnlikely(out), with(opBr, s.n+1), do(opEnd))
			continue
		}
		out = append(out, s)
	}
	return out
}
