package awssign

import (
	"os"
	"path/filepath"
	"testing"
)

func TestKeysInFilesChange(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	for name, value := range map[string]string{"ACCESS_KEY_ID": "", "SECRET_ACCESS_KEY": "", "PROFILE": "", "CONFIG_FILE": os.DevNull,
		"SHARED_CREDENTIALS_FILE": file, "EC2_METADATA_DISABLED": "true"} {
		t.Setenv("AWS_"+name, value)
	}
	const profile = "[default]\naws_secret_access_key = s\naws_access_key_id = "
	var k keys
	for _, step := range []struct{ text, want string }{{profile + "FIRST", "FIRST"}, {"", "FIRST"}, {profile + "SECOND", "SECOND"}} {
		if err := os.WriteFile(file, []byte(step.text), 0o600); err != nil {
			t.Fatal(err)
		}
		if key, err := k.get(t.Context(), &Grant{Regions: []string{"eu-west-1"}}); err != nil || key.AccessKeyID != step.want {
			t.Errorf("with the file %q, get() = %s, %v, want %s", step.text, key.AccessKeyID, err, step.want)
		}
	}
}
