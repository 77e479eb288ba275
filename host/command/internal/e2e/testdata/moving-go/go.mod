module example.com/shop

go 1.27.0

require (
	github.com/hibiken/asynq v0.26.0
	github.com/jackc/pgx/v5 v5.10.0
	github.com/redis/go-redis/v9 v9.14.1 // indirect
	github.com/riverqueue/river v0.39.0
	github.com/riverqueue/river/riverdriver/riverpgxv5 v0.39.0
)

require github.com/stretchr/testify v1.11.1 // indirect

require github.com/riverqueue/river/rivertype v0.39.0

require github.com/tidwall/gjson v1.19.0 // indirect

require github.com/tidwall/match v1.2.0 // indirect

require github.com/tidwall/pretty v1.2.1 // indirect

require github.com/tidwall/sjson v1.2.5 // indirect

require golang.org/x/sync v0.21.0 // indirect

require golang.org/x/text v0.38.0 // indirect

require github.com/spf13/cast v1.10.0 // indirect

require golang.org/x/sys v0.46.0 // indirect

require golang.org/x/time v0.14.0 // indirect

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/davecgh/go-spew v1.1.1 // indirect
	github.com/dgryski/go-rendezvous v0.0.0-20200823014737-9f7001d12a5f // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/jackc/pgpassfile v1.0.0 // indirect
	github.com/jackc/pgservicefile v0.0.0-20240606120523-5a60cdf6a761 // indirect
	github.com/jackc/puddle/v2 v2.2.2 // indirect
	github.com/pmezard/go-difflib v1.0.0 // indirect
	github.com/riverqueue/river/riverdriver v0.39.0 // indirect
	github.com/riverqueue/river/rivershared v0.39.0 // indirect
	github.com/robfig/cron/v3 v3.0.1 // indirect
	go.uber.org/goleak v1.3.0 // indirect
	google.golang.org/protobuf v1.36.11 // indirect
	gopkg.in/yaml.v3 v3.0.1 // indirect
)
