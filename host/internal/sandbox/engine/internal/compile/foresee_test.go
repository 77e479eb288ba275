package compile

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// withFunctions returns a module that has only code, in functions of these sizes.
func withFunctions(sizes ...int) []byte {
	code := binary.AppendUvarint(nil, uint64(len(sizes)))
	for _, size := range sizes {
		code = append(binary.AppendUvarint(code, uint64(size)), make([]byte, size)...)
	}
	return append(binary.AppendUvarint([]byte(rewrite.Header+"\x0a"), uint64(len(code))), code...)
}

func TestForesee(t *testing.T) {
	core := withFunctions(append(slices.Repeat([]int{1 << 10}, 8<<10), mib)...)
	for _, tt := range []struct {
		name    string
		memory  uint64
		cpu     time.Duration
		want    reply
		largest []uint64 // the largest function of each part that is compiled
	}{
		{"enough of both", 2 << 30, time.Minute, loaded, nil},
		{"far too little memory", 100 * mib, time.Minute, overMemory, nil},
		{"the largest function may not fit", 500 * mib, time.Minute, loaded, []uint64{mib}},
		{"far too little time", 2 << 30, 500 * time.Millisecond, overTime, []uint64{4, 1 << 10}},
		{"enough time on this machine", 2 << 30, 10 * time.Second, loaded, []uint64{4, 1 << 10}},
	} {
		var largest []uint64
		o := order{Level: rewrite.GoCode, CompileMemory: tt.memory, CompileTime: tt.cpu}
		got := o.foresee(core, func(part []byte, _ string, _ Settings) {
			largest = append(largest, rewrite.SizesOf(part).Largest)
			for end := ProcessorTime() + time.Duration(len(part))*300; ProcessorTime() < end; { // 3 s for the whole
			}
		})
		if got != tt.want || !slices.Equal(largest, tt.largest) {
			t.Errorf("%s: foresee() = %d after parts with %d, want %d after %d", tt.name, got, largest, tt.want, tt.largest)
		}
	}
}
