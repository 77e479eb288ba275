-- Hosts write here what the clients need to send in their own transaction. Whoever may read the table may read these.
ALTER TABLE guesthand.queues
    ADD COLUMN name text,         -- the queue's name in the configuration, if it has another one here
    ADD COLUMN priorities jsonb;  -- from job to level; "" stands for all other jobs
