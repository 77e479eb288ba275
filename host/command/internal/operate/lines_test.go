package operate

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLinesAsPeopleSaveThem(t *testing.T) {
	for text, want := range map[string]string{
		"1\n2":                                 "1:1 2:2 ",
		"\ufeff1\r\n\r\n \t\r\n\ufeff[2]\r\n":  "1:1 4:[2] ",
		"1\r2\r":                               "1:1 2:2 ",
		"\xff\xfe1\x00\r\x00\n\x002\x00":       "1:1 2:2 ",
		"12345678901234567890123\n":            "1:12345678901234567890123 ",
		"1\n\"\xe4\"\n":                        "line 2 is not UTF-8",
		"{\n}\n":                               "line 1 is not JSON",
		"1\n{} {}\n":                           "line 2 is not JSON",
		"1\n" + strings.Repeat("1", maxLine+1): "line 2 has over 16 MiB",
	} {
		name := filepath.Join(t.TempDir(), "lines")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got := ""
		lines, err := readLines(t.Context(), name)
		if err == nil {
			defer lines.close()
			err = lines.each(func(number int, line []byte) error {
				got += fmt.Sprintf("%d:%s ", number, line)
				return nil
			})
		}
		if got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%.40q gives %q, %v; want %q", text, got, err, want)
		}
	}
}
