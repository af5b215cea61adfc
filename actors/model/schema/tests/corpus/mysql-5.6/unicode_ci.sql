CREATE TABLE `unicode_ci` (
  `a` varchar(50) COLLATE utf8mb4_unicode_ci NOT NULL,
  `b` varchar(50) CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_520_ci DEFAULT NULL,
  PRIMARY KEY (`a`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_unicode_ci
