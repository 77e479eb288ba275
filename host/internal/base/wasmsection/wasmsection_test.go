package wasmsection

import (
	"strings"
	"testing"
)

func TestAppend(t *testing.T) {
	long := strings.Repeat("n", 128) // its length needs two bytes
	for _, tc := range []struct{ name, data, want string }{
		{"a", "", "module\x00\x02\x01a"},
		{"ab", "xyz", "module\x00\x06\x02abxyz"},
		{long, "x", "module\x00\x83\x01\x80\x01" + long + "x"},
	} {
		if got := Append([]byte("module"), tc.name, []byte(tc.data)); string(got) != tc.want {
			t.Errorf("Append(%q, %q) = %q, want %q", tc.name, tc.data, got, tc.want)
		}
	}
}
