CREATE TABLE stock (item text PRIMARY KEY, count int NOT NULL);
CREATE TABLE orders (id text PRIMARY KEY, item text NOT NULL, status text NOT NULL DEFAULT 'new');
INSERT INTO stock VALUES ('book', 1000);
