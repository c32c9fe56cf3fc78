"""The whole comparison as one self-contained HTML file: `testbed.analysis.report.build.write_page`."""
