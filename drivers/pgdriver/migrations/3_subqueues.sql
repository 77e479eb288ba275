-- In a fair queue, the messages of a customer with a backlog wait in a subqueue, which has an index of its own.
ALTER TABLE guesthand.messages ADD COLUMN subqueue text;

DROP INDEX guesthand.messages_waiting;
CREATE INDEX messages_waiting ON guesthand.messages (queue, run_at, entry) WHERE worker IS NULL AND subqueue IS NULL;
CREATE INDEX messages_subqueues ON guesthand.messages (queue, subqueue, enqueued_at, entry) WHERE subqueue IS NOT NULL;
