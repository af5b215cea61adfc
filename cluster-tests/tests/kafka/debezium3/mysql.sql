-- One statement per line. Those before the empty line run before the snapshot.
SET sql_mode = '', time_zone = '+00:00'
CREATE DATABASE kinds CHARACTER SET utf8mb4
USE kinds
CREATE TABLE numbers (id int PRIMARY KEY, ti tinyint, tu tinyint unsigned, bo boolean, si smallint, su smallint unsigned, mi mediumint, mu mediumint unsigned, i int, iu int unsigned, bi bigint, bu bigint unsigned, z int(5) zerofill, de decimal(10,2), dw decimal(65,30), d0 decimal(5), f float, fs float(7,2), d double, ds double(10,3), b1 bit(1), b9 bit(9), b64 bit(64))
INSERT INTO numbers VALUES (1, -128, 255, true, -32768, 65535, -8388608, 16777215, -2147483648, 4294967295, -9223372036854775808, 18446744073709551615, 42, -12345678.90, 0.000000000000000000000000000001, 99999, 1.5, 2.25, 1e-300, 1.125, 1, 258, 0x8000000000000001), (2, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0.1, 0, 1e7, 0, 0, 1, 1)
INSERT INTO numbers (id) VALUES (3)
CREATE TABLE times (id int PRIMARY KEY, y year, d date, t0 time, t3 time(3), t6 time(6), d0 datetime, d3 datetime(3), d6 datetime(6), s0 timestamp NULL, s3 timestamp(3) NULL, s6 timestamp(6) NULL)
INSERT INTO times VALUES (1, 2155, '2024-03-05', '10:20:30', '10:20:30.25', '23:59:59.999999', '2024-03-05 10:20:30', '1969-12-31 23:59:59.5', '1969-12-31 23:59:59.000001', '2038-01-19 03:14:07', '2024-03-05 10:20:30.5', '2024-03-05 10:20:30.000100'), (2, 1901, '1000-01-01', '00:00:00', '00:00:00', '00:00:00', '9999-12-31 23:59:59', '1000-01-01', '0001-01-01', '1970-01-01 00:00:01', '2024-03-05 10:20:00', '2024-03-05 10:20:30')
INSERT INTO times (id) VALUES (3)
CREATE TABLE odd_times (id int PRIMARY KEY, y year, d date, dn date NOT NULL, t time(6), dt datetime, dtn datetime NOT NULL, s timestamp NULL, sn timestamp(3) NOT NULL, dd date NOT NULL DEFAULT '2020-01-02')
INSERT INTO odd_times VALUES (1, 0, 0, 0, '-838:59:59', 0, 0, 0, 0, 0), (2, 2000, '2024-00-05', '2024-03-00', '838:59:59', '2024-03-00 01:02:03', '2024-00-05 01:02:03', NULL, '2024-03-05', '2024-03-05'), (3, 1970, '0001-01-01', '0099-12-31', '-00:00:01.5', '0070-01-01', '0100-01-01', NULL, '2024-03-05', '1582-10-10')
CREATE TABLE texts (id int PRIMARY KEY, c char(4), v varchar(20), l varchar(9) CHARACTER SET latin1, g varchar(9) CHARACTER SET gbk, t text, b binary(4), vb varbinary(9), bl blob, e enum('a','b,c','it''s','ö'), s set('x','y','z'), j json, p point, ge geometry)
INSERT INTO texts VALUES (1, 'ab ', 'a"\\\n😀', 'é€', '中文', '', 0x61, 0xfbff00, 0xfffe, 'ö', 'x,z', '{"b": [1, 2.5, "é\\n", null, true], "a": {"k": -3, "l": 1.0}}', ST_GeomFromText('POINT(1 2.5)'), ST_GeomFromText('LINESTRING(0 0,1 1)', 3857)), (2, '', '', '', '', 'x', '', '', '', 'a', '', '"text"', NULL, NULL), (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, 'it''s', NULL, 'null', NULL, NULL)
CREATE TABLE defaults (id int PRIMARY KEY DEFAULT 7, i int DEFAULT -5, n int NOT NULL DEFAULT 0, bo boolean DEFAULT true, bu bigint unsigned DEFAULT 5, de decimal(6,2) DEFAULT 1.5, f float DEFAULT 0.1, fs float(7,2) DEFAULT 0.1, d double DEFAULT 1e10, b1 bit(1) DEFAULT 1, b9 bit(9) DEFAULT b'100000010', b20 bit(20) DEFAULT 1, y year DEFAULT 2020, da date DEFAULT '2020-01-02', dz date DEFAULT 0, dzn date NOT NULL DEFAULT 0, t time(3) DEFAULT '01:02:03.5', dt datetime(6) DEFAULT '2020-01-02 03:04:05.5', dn datetime DEFAULT CURRENT_TIMESTAMP, s timestamp(3) NULL DEFAULT '2020-01-02 03:04:05.5', sn timestamp(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), so timestamp NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP, sz timestamp NOT NULL DEFAULT 0, v varchar(9) DEFAULT 'ä b', q varchar(9) DEFAULT 'it''s\\', em varchar(9) NOT NULL DEFAULT '', w varchar(9) DEFAULT 'NULL', l varchar(9) CHARACTER SET latin1 DEFAULT 'é', vb varbinary(9) DEFAULT 'ab', b binary(2) DEFAULT 'ab', e enum('a','b') DEFAULT 'b', se set('x','y') DEFAULT 'x,y', x int DEFAULT (1 + 1), tx text DEFAULT ('t'), g int AS (i + 1))
INSERT INTO defaults (id, dn, sn, so) VALUES (1, '2024-03-05', '2024-03-05 00:00:00.123', '2024-03-05')
INSERT INTO defaults (id, i, de, v, da, b9, dn, sn, so) VALUES (2, NULL, NULL, NULL, 0, NULL, NULL, '2024-03-05 00:00:00.123', NULL)
CREATE TABLE unique_only (n int, a int NOT NULL, b varchar(9) NOT NULL, UNIQUE KEY (n), UNIQUE KEY (b, a))
INSERT INTO unique_only VALUES (1, 1, 'é\t"'), (2, 2, '😀')
CREATE TABLE keyless (n int, v varchar(9), UNIQUE KEY (n))
INSERT INTO keyless VALUES (1, 'a')
CREATE TABLE prefix_key (v varchar(20), d decimal(4,1), t datetime, PRIMARY KEY (v(3), d, t))
INSERT INTO prefix_key VALUES ('abcdef', 1.5, '2024-03-05')
CREATE TABLE `a$b-中` (`the id` int PRIMARY KEY)
INSERT INTO `a$b-中` VALUES (1)
CREATE TABLE orders (id int PRIMARY KEY, paid boolean NOT NULL DEFAULT false, amount decimal(10,2), day date, at datetime(6), made timestamp NULL, due time(3), note varchar(20), state enum('new','paid'), tag varbinary(4), more json)
INSERT INTO orders VALUES (1, true, -1.50, '2024-03-05', '2024-03-05 10:20:30.000001', '2024-03-05 10:20:30', '10:20:30', 'é😀', 'paid', 0xff00, '{"a": [1, 2]}'), (2, false, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL), (3, false, 3, NULL, NULL, NULL, NULL, 'gone', 'new', NULL, NULL)
CREATE DATABASE sunk
CREATE TABLE sunk.orders LIKE orders
CREATE TABLE altered (id int PRIMARY KEY, v varchar(9))
INSERT INTO altered VALUES (1, 'a')

SET sql_mode = '', time_zone = '+00:00'
USE kinds
UPDATE numbers SET id = id + 10
UPDATE numbers SET fs = 0.1, f = 3.4028234e38 WHERE id = 12
UPDATE times SET id = id + 10
UPDATE odd_times SET id = id + 10
UPDATE texts SET id = id + 10
UPDATE defaults SET id = id + 10, so = so
UPDATE unique_only SET n = n + 10
DELETE FROM unique_only WHERE a = 1
UPDATE keyless SET v = 'b'
DELETE FROM keyless
UPDATE prefix_key SET v = 'abcxyz'
TRUNCATE prefix_key
INSERT INTO `a$b-中` VALUES (2), (3), (4), (5), (6)
UPDATE orders SET id = 10 WHERE id = 1
UPDATE orders SET amount = 2.25 WHERE id = 2
DELETE FROM orders WHERE id = 3
ALTER TABLE altered ADD b int NOT NULL DEFAULT 0, ADD de decimal(6,2) DEFAULT '1.255', ADD dt datetime DEFAULT '2020-01-02', ADD bi bit(4) DEFAULT b'101', ADD f float(7,2), ADD n timestamp NOT NULL DEFAULT NOW()
INSERT INTO altered (id, n) VALUES (2, '2024-03-05')
ALTER TABLE altered ALTER v SET DEFAULT 'new'
INSERT INTO altered (id, n) VALUES (3, '2024-03-05')
ALTER TABLE altered ALTER de DROP DEFAULT, MODIFY b bigint NOT NULL DEFAULT -1
INSERT INTO altered (id, n) VALUES (4, '2024-03-05')
