"""The results that all tools of the laboratory share: claims, records, reports and JUnit XML."""
