package pgdriver

// MinimumServer is the oldest server that the driver supports.
//
// Deprecated: The driver checks the server's version itself.
const MinimumServer = minimumServer

// DefaultSchema is the default of Options.Schema.
//
// Deprecated: Leave the option empty to get the default.
const DefaultSchema = defaultSchema

// NameQueue is the key of QueueOptions.Names for the queue's name in the tables.
//
// Deprecated: Kind.Names lists the keys.
const NameQueue = nameQueue

// Migrations returns all steps for a schema, in order. "" stands for the default schema.
//
// Deprecated: Use Migrate or MigrationSQL, which also record the steps in the table migrations.
func Migrations(schema string) ([]Migration, error) {
	return Options{Schema: schema}.withDefaults().steps()
}
