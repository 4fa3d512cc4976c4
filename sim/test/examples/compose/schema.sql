CREATE TABLE likes (count bigint NOT NULL);
INSERT INTO likes VALUES (0);
