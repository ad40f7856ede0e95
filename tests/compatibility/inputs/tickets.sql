CREATE TABLE tickets (id integer PRIMARY KEY, stock integer NOT NULL);
INSERT INTO tickets VALUES (1, 10);
