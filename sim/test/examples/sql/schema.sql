CREATE TABLE lists (key text PRIMARY KEY, items text NOT NULL);
CREATE TABLE events (id bigserial PRIMARY KEY, value text NOT NULL);
CREATE TABLE jobs (id bigserial PRIMARY KEY, value text NOT NULL, due timestamptz DEFAULT '-infinity');
