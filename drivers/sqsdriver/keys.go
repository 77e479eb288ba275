package sqsdriver

import (
	"cmp"
	"context"
	"os"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
)

// fileKeys follows the access keys in AWS's shared files. The SDK renews all other credentials, but it reads these only once.
type fileKeys struct {
	load []func(*config.LoadOptions) error

	mu       sync.Mutex
	provider aws.CredentialsProvider
	files    string // their text when they were last loaded
}

// Retrieve implements aws.CredentialsProvider.
func (k *fileKeys) Retrieve(ctx context.Context) (aws.Credentials, error) {
	return k.current(ctx).Retrieve(ctx)
}

func (k *fileKeys) current(ctx context.Context) aws.CredentialsProvider {
	k.mu.Lock()
	defer k.mu.Unlock()
	if files := sharedFiles(); files != k.files {
		// The last keys stay while a file is being replaced. Without keys, the SDK would turn to the machine's role.
		if cfg, err := config.LoadDefaultConfig(ctx, k.load...); err == nil && hasKeysInFiles(cfg) {
			k.provider, k.files = unexpired(cfg.Credentials), files
		}
	}
	return k.provider
}

// sharedFiles returns the text of AWS's shared files. A file that cannot be read counts as empty, as it does for the SDK.
func sharedFiles() string {
	credentials, _ := os.ReadFile(cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename()))
	profiles, _ := os.ReadFile(cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename()))
	return string(credentials) + string(profiles)
}

// hasKeysInFiles reports whether the chosen profile has access keys, or the profile from which it assumes its role.
func hasKeysInFiles(cfg aws.Config) bool {
	for _, source := range cfg.ConfigSources {
		if profile, ok := source.(config.SharedConfig); ok {
			for profile.Source != nil {
				profile = *profile.Source
			}
			return profile.Credentials.HasKeys()
		}
	}
	return false
}
