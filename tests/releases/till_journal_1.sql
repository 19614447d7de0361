-- A till's journal in format 1, as release 0.7.0 wrote it. Never edit this file.
PRAGMA application_id = 1146374476;
PRAGMA user_version = 1;
BEGIN TRANSACTION;
CREATE TABLE marks(
        id INTEGER PRIMARY KEY, inventory INTEGER, seq INTEGER, mark TEXT, taken_us INTEGER,
        UNIQUE(inventory, mark)
    );
INSERT INTO "marks" VALUES(1,1,1,'{"seq":1,"checksum":2810151817,"time_us":1800000000000000}',NULL);
INSERT INTO "marks" VALUES(2,1,4,'{"seq":4,"checksum":3771930480}',1800000600000000);
INSERT INTO "marks" VALUES(3,1,13,'{"seq":13,"checksum":2708741083}',1800003600000000);
CREATE TABLE receipts(
        id INTEGER PRIMARY KEY AUTOINCREMENT, number TEXT UNIQUE, sale TEXT, stamp TEXT, state TEXT,
        inventory INTEGER, checked_seq INTEGER, progress TEXT, revision INTEGER, saved_us INTEGER
    );
INSERT INTO "receipts" VALUES(1,'1','{"lines":{"MUG":2}}','{"local_us":1800000600000000}','closed',1,6,'{"time_us":1800000000000000,"trace":{"movements":[{"seq":6,"units":{"MUG":2}}]}}',0,1800000000000000);
INSERT INTO "receipts" VALUES(2,'2','{"lines":{"MUG":1},"is_return":true,"original":"distinv-till:till-1:1"}','{"local_us":1800000600000000,"offset_us":-600000000,"is_measured":true,"contact_us":1800000000000000}','closed',1,7,'{"time_us":1800000000000000,"trace":{"movements":[{"seq":7,"units":{"MUG":1}}]}}',0,1800000000000000);
INSERT INTO "receipts" VALUES(3,'3','{"lines":{"VASE":3}}','{"local_us":1800000600000000,"offset_us":-600000000,"is_measured":true,"contact_us":1800000000000000}','waiting',1,14,'{"time_us":1800000000000000,"trace":{"movements":[{"seq":9,"units":{"VASE":1}}],"claims":[{"id":1,"seq":14,"open":{"VASE":1},"fulfilled":{"VASE":1}}]},"wait":{"waits_for":"stock","reason":"''VASE'': sold, but not in the books, or reserved for others. Enter the missing delivery, or count the stock.","situation":"892cb03da0185309"}}',0,1800003600000000);
INSERT INTO "receipts" VALUES(4,'4','{"lines":{"LAMP":1}}','{"local_us":1800000600000000,"offset_us":-600000000,"is_measured":true,"contact_us":1800000000000000}','waiting',1,11,'{"time_us":1800000000000000,"trace":{},"wait":{"waits_for":"catalog","reason":"''LAMP'': unknown item. Add it to the catalog.","situation":"9383e414d689d90b"}}',0,1800000000000000);
INSERT INTO "receipts" VALUES(5,'5','{"lines":{"BAG":1}}','{"local_us":1800000600000000,"offset_us":-600000000,"is_measured":true,"contact_us":1800000000000000}','closed',1,13,'{"time_us":1800000000000000,"trace":{},"is_dismissed":true}',1,1800003600000000);
INSERT INTO "receipts" VALUES(6,'6','{"lines":{"MUG":1}}','{"local_us":1800004200000000,"offset_us":-600000000,"is_measured":true,"contact_us":1800003600000000}','new',1,14,'{}',0,0);
CREATE TABLE till(name TEXT, location TEXT, cluster TEXT, position TEXT, clock TEXT);
INSERT INTO "till" VALUES('till-1','main','','{"last":{"seq":14,"checksum":802511020},"cluster":7,"began_us":1800000000000000}','{"local_us":1800004200000000,"offset_us":-600000000,"is_measured":true,"contact_us":1800003600000000}');
CREATE INDEX receipts_by_state ON receipts(state);
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('receipts',6);
COMMIT;
