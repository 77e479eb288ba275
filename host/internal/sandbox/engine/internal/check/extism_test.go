package check

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

func TestOnlyASoleFunctionIsSuggested(t *testing.T) {
	for _, tc := range []struct {
		exports []string
		want    string
	}{
		{[]string{"_start", "run"}, "run"},
		{[]string{"wasi_vfs_pack_fs"}, ""},
		{[]string{"_start", "teavm_throwNullPointerException"}, ""},
		{[]string{"gc", "run"}, ""},
	} {
		var o rewrite.Outline
		for _, name := range tc.exports {
			o.Exports = append(o.Exports, rewrite.Export{Name: name, Type: returnsNothing})
		}
		if got := otherFunction(&o); got != tc.want {
			t.Errorf("otherFunction(%q) = %q, want %q", tc.exports, got, tc.want)
		}
	}
}
