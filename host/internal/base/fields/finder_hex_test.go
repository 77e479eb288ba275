package fields_test

import "testing"

// A row of SQL has its bytes under the key $hex, where a word could not be decoded.
func TestSecretBytesStayHexadecimal(t *testing.T) {
	const want = `{"api_key":{"$hex":"00"}}`
	if got, _ := masked(`{"api_key":{"$hex":"c0ffee"}}`); got != want {
		t.Errorf("the masked row is %s, want %s", got, want)
	}
}
