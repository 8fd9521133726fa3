"""Holds documents against the UBL schema and the official rules of EN 16931: validate.py RULES_FOLDER DOCUMENTS_FOLDER

Prints what each document breaks, and fails if there is anything.
"""
import pathlib
import re
import sys

from lxml import etree
from saxonche import PySaxonProcessor

rules, folder = map(pathlib.Path, sys.argv[1:])
schemas = {
    root: etree.XMLSchema(file=str(rules / "maindoc" / f"UBL-{root}-2.1.xsd")) for root in ("Invoice", "CreditNote")
}


def broken_rules(document, processor, validator):
    tree = etree.parse(document)
    schema = schemas[etree.QName(tree.getroot()).localname]
    if not schema.validate(tree):
        yield from map(str, schema.error_log)
    report = validator.transform_to_string(xdm_node=processor.parse_xml(xml_file_name=str(document)))
    if "<svrl:fired-rule" not in report:
        yield "no rule was applied"
    for rule in re.findall(r"<svrl:failed-assert\b.*?</svrl:failed-assert>", report, re.DOTALL):
        yield re.sub(r"\s+", " ", rule)


documents = sorted(folder.glob("*.xml"))
refused = 0
with PySaxonProcessor(license=False) as processor:
    stylesheet = str(rules / "EN16931-UBL-validation.xslt")
    validator = processor.new_xslt30_processor().compile_stylesheet(stylesheet_file=stylesheet)
    for document in documents:
        if broken := list(broken_rules(document, processor, validator)):
            refused += 1
            print(document.name, *broken, sep="\n  ")
print(f"{len(documents)} documents, {refused} refused")
sys.exit(refused > 0)
